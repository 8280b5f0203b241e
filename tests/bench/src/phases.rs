//! Runs one whole job through the API and measures its phases.
//!
//! The cluster records when each phase starts, in whole milliseconds on the nodes' clocks. The phases add up
//! to the measured latency only if those clocks agree with this machine's.

use std::sync::Arc;
use std::time::{Duration, Instant};

use domain::{JobId, RunId};

use client::event_stream::ReconnectPolicy;
use client::run_stream::RunStream;

use api::dto::{AttemptView, JobView, Submit};
use api::operations::jobs::GetAttempt;
use api::operations::runs::SubmitRun;
use client::target::select_attempt;
use client::{Client, Failure, times};

/// The phases of a job in chronological order, as the report labels them.
pub const PHASE_NAMES: [&str; 7] = [
    "sent to queued",
    "queued to placed",
    "placed to container started",
    "container started to step begun",
    "step",
    "step ended to job finished",
    "finished to seen",
];

#[derive(Debug)]
pub struct TimedJob {
    /// Time from sending the submit to seeing the outcome.
    pub latency: Duration,
    /// Time from sending the submit to receiving its response.
    pub answered: Duration,
    pub run: RunId,
    pub job: JobView,
    pub sent_at: u64,
    pub seen_at: u64,
}

/// Submits a job and waits for it to finish. Returns an error message unless the job succeeded.
pub async fn run(client: &Client, work: &Submit) -> Result<TimedJob, String> {
    let timed = follow(client, work).await.map_err(|failure| failure.to_string())?;
    match timed.job.outcome.as_deref() {
        Some("succeeded") => Ok(timed),
        other => {
            let why =
                fetch_attempt(client, &timed).await.map_or_else(|failure| failure.to_string(), |a| a.reason);
            Err(format!("run {} {}: {why}", timed.run, other.unwrap_or("has no outcome")))
        }
    }
}

async fn follow(client: &Client, work: &Submit) -> Result<TimedJob, Failure> {
    let sent_at = times::now();
    let since = Instant::now();
    let created = client.call_with(&SubmitRun {}, work).await?.parse()?;
    let answered = since.elapsed();
    let run: RunId =
        created.id.parse().map_err(|_| client.bad_answer(format!("{:?} is not a run's id", created.id)))?;
    let mut events = RunStream::for_new_run(client, run, ReconnectPolicy::default(), Arc::new(|_| {}));
    let mut view = events.finished().await?;
    let latency = since.elapsed();
    let seen_at = times::now();
    let job = view.jobs.pop().ok_or(Failure::NoJob { job: JobId { run, index: 0 } })?;
    Ok(TimedJob { latency, answered, run, job, sent_at, seen_at })
}

async fn fetch_attempt(client: &Client, timed: &TimedJob) -> Result<AttemptView, Failure> {
    let id = select_attempt(JobId { run: timed.run, index: 0 }, &timed.job, None)?;
    client.get(&GetAttempt { job: id.job.to_string(), number: id.number }).await
}

/// Returns the length of each phase in [`PHASE_NAMES`], or `None` where the cluster recorded no time.
pub async fn fetch_durations(
    client: &Client,
    timed: &TimedJob,
) -> Result<[Option<Duration>; PHASE_NAMES.len()], Failure> {
    Ok(durations(timed, &fetch_attempt(client, timed).await?))
}

pub fn durations(timed: &TimedJob, attempt: &AttemptView) -> [Option<Duration>; PHASE_NAMES.len()] {
    let job = &timed.job;
    let times = [
        Some(timed.sent_at),
        job.queued_at,
        job.placed_at,
        job.started_at,
        attempt.steps.first().and_then(|step| step.started_at),
        attempt.steps.last().and_then(|step| step.finished_at),
        job.finished_at,
        Some(timed.seen_at),
    ];
    std::array::from_fn(|phase| {
        let (from, to) = times[phase].zip(times[phase + 1])?;
        Some(Duration::from_millis(to.saturating_sub(from)))
    })
}
