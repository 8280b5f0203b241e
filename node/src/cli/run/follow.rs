//! Follows all jobs of a local run at once until it is finished. An interrupt cancels the run.
//!
//! Must not depend on how the run was created.

use std::collections::BTreeMap;
use std::pin::pin;

use domain::{AttemptId, ClusterState, JobId, JobSpec, RunId, StepSpec, limits};
use futures::StreamExt as _;
use futures::stream::{FuturesUnordered, try_unfold};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::sync::watch;

use super::super::events::Events;
use super::super::follow::{Patience, to_stderr};
use super::super::interrupts::Interrupts;
use super::super::logs::attempt::Reader;
use super::super::target::{Target, standing};
use super::super::{Client, Failure, table};
use super::lines::{Lines, To};
use super::machine::Access;
use super::room;
use crate::api::dto::{JobView, RunView};

pub struct Ended {
    /// The finished run.
    pub run: RunView,
    /// The reason for each job that this machine cannot run, by the job's key.
    pub stuck: BTreeMap<String, String>,
}

pub async fn follow(machine: &Access, id: RunId, interrupts: &Interrupts, to: To) -> Result<Ended, Failure> {
    let client = &machine.client;
    let events = Events::of_new(client, id, Patience::default(), to_stderr());
    let mut events = pin!(try_unfold(events, |mut events| async {
        Ok::<_, Failure>(Some((events.next().await?, events)))
    }));
    let Some(first) = events.next().await.transpose()? else { return Err(never_ended()) };
    let (sender, runs) = watch::channel(first);
    let (mut jobs, mut known, mut stuck) = (FuturesUnordered::new(), 0, BTreeMap::new());
    let (mut cancelled, mut forced) = (false, false);
    loop {
        let run = runs.borrow().clone();
        let width = run.jobs.iter().map(|job| job.key.chars().count()).max().unwrap_or_default();
        for (job, view) in Target::Run(id).jobs(&run)?.into_iter().filter(|(job, _)| job.index >= known) {
            let store = machine.store.clone();
            let steps = Box::new(move || steps_of(&store.state(), job));
            let lines = Lines::new(to, &view.key, (usize::from(job.index), width), steps);
            jobs.push(follow_job(client, job, runs.clone(), lines));
        }
        known = run.jobs.len() as u16;
        let stuck_now = room::look(&machine.store.state(), id);
        for (key, why) in &stuck_now.why {
            if stuck.insert(key.clone(), why.clone()).is_none() {
                table::say(&format!("{key} cannot run here: {why}"));
            }
        }
        if stuck_now.blocks_run() && !forced {
            // Force the second cancel: jobs that run despite the first may not be able to run here either.
            (cancelled, forced) = (true, cancelled);
            table::say("nothing else is left to run, so the run is cancelled");
            cancel(client, id, forced).await?;
        }
        if run.outcome.is_some() {
            break;
        }
        tokio::select! {
            next = events.next() => match next.transpose()? {
                Some(run) => drop(sender.send(run)),
                None => return Err(never_ended()),
            },
            Some(ended) = jobs.next() => ended?,
            () = interrupts.reach(1), if !cancelled => {
                cancelled = true;
                table::say("interrupted: cancelling the run and removing what it created; interrupt again to stop at once");
                cancel(client, id, false).await?;
            }
        }
    }
    // All their output exists by now.
    while let Some(ended) = jobs.next().await {
        ended?;
    }
    // Fetch the run again: unlike events, this includes the annotations.
    let run = client.get(&format!("/v1/runs/{id}")).await?;
    Ok(Ended { run, stuck })
}

/// Returns the steps of a job from its specification.
fn steps_of(state: &ClusterState, job: JobId) -> Vec<StepSpec> {
    let spec = state.specs.get(&job).map(|spec| codec::decode::<JobSpec>(&spec.0, limits::MAX_SPEC_BYTES));
    spec.and_then(Result::ok).map(|spec| spec.steps).unwrap_or_default()
}

fn never_ended() -> Failure {
    Failure::NotMade { why: "its events ended before the run did".to_owned() }
}

async fn cancel(client: &Client, run: RunId, force: bool) -> Result<(), Failure> {
    let path = format!("/v1/runs/{run}/cancel?force={force}");
    let _answer: Value = client.call(Method::POST, &path, &json!({})).await?;
    Ok(())
}

/// Prints a job's output, attempt by attempt, and how it ended.
async fn follow_job(
    client: &Client,
    id: JobId,
    mut runs: watch::Receiver<RunView>,
    lines: Lines,
) -> Result<(), Failure> {
    let reader = Reader::new(client, Box::new(lines));
    let mut seen = 0;
    loop {
        let news = |job: &JobView| job.attempts > seen || job.outcome.is_some();
        let found = runs.wait_for(|run| run.jobs.get(usize::from(id.index)).is_none_or(news)).await;
        let Some(job) = found.ok().and_then(|run| run.jobs.get(usize::from(id.index)).cloned()) else {
            return Ok(());
        };
        if job.attempts == seen {
            say_end(&job);
            return Ok(());
        }
        seen += 1;
        let attempt = AttemptId { job: id, number: seen };
        let over = reader.follow(attempt, 0).await?;
        reader.end()?;
        if over.outcome.as_deref() == Some("lost") {
            table::say(&format!("{}: attempt {seen} was lost: {}", job.key, over.reason));
        }
    }
}

fn say_end(job: &JobView) {
    let why = job.reason.as_deref().map(|why| format!(": {why}")).unwrap_or_default();
    let outcome = standing(job).replace('_', " ");
    let took = match job.started_at {
        Some(_) => format!(" after {}", table::took(job.started_at, job.finished_at)),
        None => String::new(),
    };
    table::say(&format!("{} {outcome}{took}{why}", job.key));
}
