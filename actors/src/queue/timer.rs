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
fn missed_and_next_times(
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

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3600 * 1000;

    #[test]
    fn latest_time_is_due_after_an_outage_of_years() {
        let now = Timestamp(20_000 * HOUR + 1000);
        let due = missed_and_next_times("*/5 * * * *", "", Timestamp(HOUR), now);
        assert_eq!(due, Some((Some(Timestamp(20_000 * HOUR)), Some(Timestamp(20_000 * HOUR + HOUR / 12)))));
    }

    #[test]
    fn only_the_last_missed_time_is_due_and_only_once() {
        let day = |n: u64| Timestamp(n * 24 * HOUR);
        let at = |time: Timestamp, hours: u64| Timestamp(time.0 + hours * HOUR);
        let nightly = "0 2 * * *";
        // Created at midnight of day 10: not due yet, and due at two o'clock for the first time.
        assert_eq!(
            missed_and_next_times(nightly, "", day(10), at(day(10), 1)),
            Some((None, Some(at(day(10), 2))))
        );
        assert_eq!(
            missed_and_next_times(nightly, "", day(10), at(day(10), 2)),
            Some((Some(at(day(10), 2)), Some(at(day(11), 2))))
        );
        // Already started: not again, even when the clock is set back.
        let taken = at(day(10), 2);
        assert_eq!(
            missed_and_next_times(nightly, "", taken, at(day(10), 3)),
            Some((None, Some(at(day(11), 2))))
        );
        assert_eq!(
            missed_and_next_times(nightly, "", taken, at(day(10), 1)),
            Some((None, Some(at(day(11), 2))))
        );
        // No leader for five days: started once, for the last time missed.
        assert_eq!(
            missed_and_next_times(nightly, "", taken, at(day(15), 7)),
            Some((Some(at(day(15), 2)), Some(at(day(16), 2))))
        );
        assert_eq!(missed_and_next_times("no", "", day(1), day(2)), None);
    }

    #[test]
    fn schedule_uses_its_time_zone() {
        // 1970-01-02 is in winter: nine o'clock in Berlin is eight in UTC.
        let midnight = Timestamp(24 * HOUR);
        let next = missed_and_next_times("0 9 * * *", "Europe/Berlin", midnight, midnight);
        assert_eq!(next, Some((None, Some(Timestamp(32 * HOUR)))));
        assert_eq!(missed_and_next_times("0 9 * * *", "Nowhere/Here", midnight, midnight), None);
    }

    #[test]
    fn every_cron_expression_that_workflows_accept_has_a_next_time() {
        const WEEK: u64 = 7 * 24 * HOUR;
        let fields: [(u32, u32, &[&str]); 5] =
            [(0, 59, &[]), (0, 23, &[]), (1, 31, &[]), (1, 12, &["jan", "DEC"]), (0, 6, &["sun", "Sat"])];
        let mut read = 0;
        for (at, (least, most, names)) in fields.into_iter().enumerate() {
            let mut words = vec!["*".to_owned(), format!("{least}-{most}"), format!("{least},{most}")];
            words.extend(names.iter().map(|name| (*name).to_owned()));
            words.extend((least..=most).map(|n| n.to_string()));
            let steps: Vec<_> =
                words.iter().flat_map(|word| (1..=most).map(move |n| format!("{word}/{n}"))).collect();
            for word in words.into_iter().chain(steps) {
                let mut cron = ["0", "0", "*", "*", "*"];
                cron[at] = &word;
                let cron = cron.join(" ");
                if workflow::model::normalize_cron(&cron).is_some() {
                    read += 1;
                    assert!(
                        matches!(
                            missed_and_next_times(&cron, "", Timestamp(0), Timestamp(0)),
                            Some((None, Some(_)))
                        ),
                        "{cron}"
                    );
                }
            }
        }
        assert!(read > 5000, "{read}");
        let day = |cron: &str| {
            let mut found = Vec::new();
            let mut now = Timestamp(0);
            while let Some((_, Some(next))) = missed_and_next_times(cron, "", now, now)
                .filter(|(_, next)| next.is_some_and(|next| next.0 < WEEK))
            {
                found.push(next.0 / (60 * 1000));
                now = next;
            }
            found
        };
        assert_eq!(day("3/20 4 2 * *"), [1440 + 243, 1440 + 263, 1440 + 283]);
        // 1970-01-01 was a Thursday: from Monday on every second day, and Sunday is the first of the week.
        assert_eq!(day("0 0 * * mon/2"), [1440, 4 * 1440, 6 * 1440]);
    }
}
