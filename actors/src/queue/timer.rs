//! Starts scheduled workflows, ends the backoff of jobs that wait for a retry, and expires queued jobs whose
//! labels no node offers.
//!
//! One log entry both accepts a scheduled time and advances the schedule, so each time starts the workflow
//! once, even across leader changes. If several times were missed while there was no leader, only the last
//! one runs.

use std::collections::BTreeSet;
use std::str::FromStr;
use std::time::Duration;

use chrono::{DateTime, Utc};
use chrono_tz::Tz;
use cluster_state::ClusterState;
use common::tasks::Task;
use croner::Cron;
use domain::{DeliveryId, JobId, Reply, RepoId, Schedule, Timestamp};
use ractor::ActorProcessingErr;
use state_machine::{Command, Effect, ExpireJobs};
use tokio::sync::broadcast::error::RecvError;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::leader::LeaderContext;
use faults::Point;

/// The longest sleep. A change of the system clock takes effect within this time.
const MAX_SLEEP: Duration = Duration::from_secs(20);
/// More than any change of the clocks in a time zone.
const DAY_MILLIS: u64 = 24 * 3600 * 1000;

#[derive(Debug, Clone, PartialEq, Eq)]
struct DueSchedule {
    repo: RepoId,
    path: String,
    cron: String,
    zone: String,
    at: Timestamp,
}

#[derive(Debug, Default)]
struct ScheduleScan {
    due: Vec<DueSchedule>,
    /// When the next schedule is due.
    next: Option<Timestamp>,
    /// Schedules that cannot be parsed.
    invalid: BTreeSet<(RepoId, String, String, String)>,
}

pub(crate) async fn run(queue: LeaderContext, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let mut effects = queue.replica.effects();
    let mut logged = BTreeSet::new();
    let mut swept = None;
    loop {
        let state = queue.replica.state();
        let now = clock::now();
        let ScheduleScan { due, next, invalid } = scan_schedules(&state, now);
        for (repo, path, cron, zone) in invalid.difference(&logged) {
            tracing::warn!(%repo, path, cron, zone, "invalid schedule never runs; fix the workflow file");
        }
        logged = invalid;
        for DueSchedule { repo, path, cron, zone, at } in due {
            let id = DeliveryId::from_parts(now, rand::random());
            let command =
                Command::from(state_machine::Tick { id, repo, path: path.clone(), cron, zone, due: at });
            match stop.run_until_cancelled(queue.propose(Task::Timers, command)).await {
                None => return Ok(()),
                Some(Ok(Reply::Refused(refusal))) => {
                    tracing::debug!(%refusal, "scheduled time was already handled")
                }
                Some(Ok(_)) => {
                    tracing::info!(delivery = %id, workflow = path, "started a scheduled workflow")
                }
                Some(Err(_)) => {}
            }
        }
        let backoffs = due_backoffs(&state, now);
        for job in backoffs.0 {
            match stop
                .run_until_cancelled(queue.propose(Task::Timers, state_machine::EndBackoff { job }.into()))
                .await
            {
                None => return Ok(()),
                Some(Ok(Reply::Refused(refusal))) => {
                    tracing::debug!(%job, %refusal, "backoff of a job had already ended")
                }
                Some(Ok(_)) => tracing::info!(%job, "ended the wait of a job"),
                Some(Err(_)) => {}
            }
        }
        if swept.is_none_or(|at: Instant| at.elapsed() >= MAX_SLEEP) {
            swept = Some(Instant::now());
            if stop.run_until_cancelled(expire_jobs(&queue, now)).await.is_none() {
                return Ok(());
            }
        }
        let next = [next, backoffs.1].into_iter().flatten().min();
        let wait = next.map_or(MAX_SLEEP, |next| {
            Duration::from_millis(next.0.saturating_sub(clock::now().0)).min(MAX_SLEEP)
        });
        // Wait at least briefly: this node may not have applied the commands proposed above yet.
        let wait = wait.max(Duration::from_millis(50));
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            never = faults::poll_faults_at(Point::Timer) => match never {},
            effect = wait_for_wakeup(&mut effects) => effect?,
            () = tokio::time::sleep(wait) => {}
        }
    }
}

async fn expire_jobs(queue: &LeaderContext, now: Timestamp) {
    let state = queue.replica.state();
    // Scan on a blocking thread, because the queue may hold a million jobs.
    let jobs = tokio::task::spawn_blocking(move || state.expired_jobs(now)).await.unwrap_or_default();
    if !jobs.is_empty() {
        // The next sweep tries again.
        drop(queue.propose(Task::Timers, ExpireJobs { jobs }.into()).await);
    }
}

async fn wait_for_wakeup(
    effects: &mut tokio::sync::broadcast::Receiver<(domain::LogIndex, Effect)>,
) -> Result<(), ActorProcessingErr> {
    loop {
        match effects.recv().await {
            Ok((_, Effect::WakeClock)) | Err(RecvError::Lagged(_)) => return Ok(()),
            Ok(_) => {}
            Err(RecvError::Closed) => return Err("the store has closed".into()),
        }
    }
}

/// Finds the schedules that are due, and when the next one is.
fn scan_schedules(state: &ClusterState, now: Timestamp) -> ScheduleScan {
    let mut found = ScheduleScan::default();
    for (repo, triggers) in state.triggers.iter() {
        for schedule in triggers.schedules.iter() {
            // `schedule.last` is in cluster time, so setting the local clock back cannot start a workflow
            // twice.
            let path = schedule.path.clone();
            let cron = schedule.cron.clone();
            let zone = schedule.zone.clone();
            let Some((missed, coming)) = missed_and_next_times(&cron, &zone, schedule.last, now) else {
                found.invalid.insert((*repo, path, cron, zone));
                continue;
            };
            found.due.extend(missed.map(|at| DueSchedule { repo: *repo, path, cron, zone, at }));
            found.next = [found.next, coming].into_iter().flatten().min();
        }
    }
    found
}

/// Finds the jobs whose backoff has ended, and when the next one ends.
fn due_backoffs(state: &ClusterState, now: Timestamp) -> (Vec<JobId>, Option<Timestamp>) {
    let (due, waiting): (Vec<_>, Vec<_>) = state.backoffs.iter().partition(|(_, until)| **until <= now);
    (due.into_iter().map(|(id, _)| *id).collect(), waiting.into_iter().map(|(_, until)| *until).min())
}

/// Returns the schedule's first time after `after`. None if the schedule is invalid or has no later time.
#[must_use]
pub fn next_time(schedule: &Schedule, after: Timestamp) -> Option<Timestamp> {
    missed_and_next_times(&schedule.cron, &schedule.zone, schedule.last.max(after), after)?.1
}

/// Returns the latest scheduled time in `(last, now]`, and the first scheduled time after `now`. None if the
/// schedule is invalid.
pub fn missed_and_next_times(
    cron: &str,
    zone: &str,
    last: Timestamp,
    now: Timestamp,
) -> Option<(Option<Timestamp>, Option<Timestamp>)> {
    let zone = if zone.is_empty() { Tz::UTC } else { Tz::from_str(zone).ok()? };
    let cron = Cron::from_str(&workflow::standard_cron(cron)?).ok()?;
    let at =
        |time: Timestamp| Some(DateTime::<Utc>::from_timestamp_millis(time.0 as i64)?.with_timezone(&zone));
    let stamp = |time: DateTime<Tz>| Timestamp(time.timestamp_millis() as u64);
    let mut missed = None;
    if last < now {
        // The backward search only skips a long outage. The time itself comes from the forward search that also
        // finds `coming`, so that both agree when the clocks change.
        let is_long_ago = now.millis_since(last) > DAY_MILLIS;
        let previous = if is_long_ago {
            cron.find_previous_occurrence(&at(now)?, false).map_or(now, stamp)
        } else {
            last
        };
        let from = last.max(Timestamp(previous.0.saturating_sub(DAY_MILLIS)));
        missed = cron.iter_after(at(from)?).map(stamp).take_while(|time| *time <= now).last();
    }
    let coming = cron.find_next_occurrence(&at(now.max(last))?, false).ok().map(stamp);
    Some((missed, coming))
}
