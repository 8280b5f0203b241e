//! Streams the output of all jobs of a local run or a trial until the run finishes. An interrupt cancels the run.

use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{AttemptId, JobId, JobSpec, RunId, StepSpec};
use futures::StreamExt as _;
use futures::stream::{FuturesUnordered, try_unfold};
use tokio::sync::watch;

use super::job_output::{JobOutput, OutputStream};
use super::unrunnable;
use crate::event_stream::{ReconnectPolicy, to_stderr};
use crate::hints::WhyHint;
use crate::interrupts::Interrupts;
use crate::logs::reader::LogReader;
use crate::run_stream::RunStream;
use crate::target::{Target, job_status};
use crate::{Client, Failure, output, run_view, times};
use api_model::dto::{JobView, RunView};
use api_model::operations::runs::CancelRun;

/// Reads the current state of the node in this process.
pub type LocalState = Rc<dyn Fn() -> Arc<ClusterState>>;

pub struct FinishedRun {
    pub run: RunView,
    /// Maps the key of each job that this machine cannot run to the reason.
    pub stuck: BTreeMap<String, String>,
}

/// `local` is None for a run on the cluster.
pub async fn follow(
    client: &Client,
    local: Option<&LocalState>,
    id: RunId,
    interrupts: &Interrupts,
    to: OutputStream,
) -> Result<FinishedRun, Failure> {
    let events = RunStream::for_new_run(client, id, ReconnectPolicy::default(), to_stderr());
    let mut events = pin!(try_unfold(events, |mut events| async {
        Ok::<_, Failure>(Some((events.next().await?, events)))
    }));
    let Some(first) = events.next().await.transpose()? else { return Err(stream_ended_early()) };
    let (sender, runs) = watch::channel(first);
    let mut jobs = FuturesUnordered::new();
    let mut known = 0;
    let mut stuck = BTreeMap::new();
    let mut cancelled = false;
    let mut forced = false;
    let mut hint = WhyHint::default();
    loop {
        let run = runs.borrow().clone();
        let width = run.jobs.iter().map(|job| job.key.chars().count()).max().unwrap_or_default();
        for (job, view) in Target::Run(id).jobs(&run)?.into_iter().filter(|(job, _)| job.index >= known) {
            let state = local.cloned();
            let steps =
                Box::new(move || state.as_ref().map(|state| read_steps(&state(), job)).unwrap_or_default());
            let lines = JobOutput::new(to, &view.key, usize::from(job.index), width, steps);
            jobs.push(follow_job(client, job, runs.clone(), lines));
        }
        known = run.jobs.len() as u16;
        if let Some(hint) = hint.next(&run.jobs).filter(|_| local.is_none()) {
            output::notice(&hint);
        }
        let stuck_now = local.map(|state| unrunnable::find(&state(), id)).unwrap_or_default();
        for (key, why) in &stuck_now.why {
            if stuck.insert(key.clone(), why.clone()).is_none() {
                output::notice(&format!("{key} cannot run here: {why}"));
            }
        }
        if stuck_now.blocks_run() && !forced {
            // Cancel normally first, and with force if the run is still stuck. Jobs with `if: always()`
            // survive a normal cancel, and may be unable to run here too.
            forced = cancelled;
            cancelled = true;
            output::notice("nothing else is left to run, so the run is cancelled");
            cancel(client, id, forced).await?;
        }
        if run.outcome.is_some() {
            break;
        }
        tokio::select! {
            next = events.next() => match next.transpose()? {
                Some(run) => drop(sender.send(run)),
                None => return Err(stream_ended_early()),
            },
            Some(ended) = jobs.next() => ended?,
            () = interrupts.wait_for(1), if !cancelled => {
                cancelled = true;
                output::notice("interrupted: cancelling the run and removing what it created; interrupt again to stop at once");
                cancel(client, id, false).await?;
            }
        }
    }
    // The run has finished. Print the rest of each job's output.
    while let Some(ended) = jobs.next().await {
        ended?;
    }
    // Fetch the run again, because the event stream does not include annotations.
    let run = run_view::fetch(client, id).await?;
    Ok(FinishedRun { run, stuck })
}

/// Returns a job's steps, or an empty list if they cannot be read. They are needed only for headings.
fn read_steps(state: &ClusterState, job: JobId) -> Vec<StepSpec> {
    match state.job_spec::<JobSpec>(job) {
        Ok(spec) => spec.map(|spec| spec.steps).unwrap_or_default(),
        Err(error) => {
            output::notice(&format!("cannot read the steps of job {job}: {error}"));
            Vec::new()
        }
    }
}

fn stream_ended_early() -> Failure {
    Failure::RunNotCreated { source: "its events ended before the run did".into() }
}

async fn cancel(client: &Client, run: RunId, force: bool) -> Result<(), Failure> {
    client.call(&CancelRun { run: run.to_string(), force: Some(force) }).await.map(drop)
}

/// Prints the output of each of a job's attempts, and then the job's outcome.
async fn follow_job(
    client: &Client,
    id: JobId,
    mut runs: watch::Receiver<RunView>,
    lines: JobOutput,
) -> Result<(), Failure> {
    let reader = LogReader::new(client, Box::new(lines));
    let mut seen = 0;
    loop {
        let has_changed = |job: &JobView| job.attempts > seen || job.outcome.is_some();
        let found = runs.wait_for(|run| run.jobs.get(usize::from(id.index)).is_none_or(has_changed)).await;
        let Some(job) = found.ok().and_then(|run| run.jobs.get(usize::from(id.index)).cloned()) else {
            return Ok(());
        };
        if job.attempts == seen {
            print_job_outcome(&job);
            return Ok(());
        }
        seen += 1;
        let attempt = AttemptId { job: id, number: seen };
        let finished = reader.follow(attempt, 0).await?;
        reader.end()?;
        if finished.outcome.as_deref() == Some("lost") {
            output::notice(&format!("{}: attempt {seen} was lost: {}", job.key, finished.reason));
        }
    }
}

fn print_job_outcome(job: &JobView) {
    let why = job.reason.as_deref().map(|why| format!(": {why}")).unwrap_or_default();
    let outcome = job_status(job).replace('_', " ");
    let took = match job.started_at {
        Some(_) => format!(" after {}", times::elapsed(job.started_at, job.finished_at)),
        None => String::new(),
    };
    output::notice(&format!("{} {outcome}{took}{why}", job.key));
}
