//! Compares the containers that Docker reported with the attempts that the cluster recorded.

use crate::faults::{Class, NEAR_CLOCK_MILLIS};
use crate::history::{Attempt, Container, MILLI, Nanos};

use super::facts::Facts;
use super::{Invariant, Judgement};

/// The allowed difference between the cluster's time and Docker's.
const SLACK: Nanos = 100 * MILLI;

pub(super) fn judge(facts: &Facts<'_>, judgement: &mut Judgement) {
    for (job, containers) in &facts.containers {
        let started: Vec<_> = facts.started(job).collect();
        for (at, later) in started.iter().enumerate() {
            for earlier in &started[..at] {
                overlap(facts, earlier, later, judgement);
            }
        }
        if !facts.history.views.is_empty() {
            one_each(facts, job, containers, judgement);
        }
    }
    // The cluster's time may come from a clock that is a little wrong, or from a measurement over a slow link.
    let has_wrong_clock =
        facts.history.faults.iter().any(|fault| matches!(fault.class, Class::Clock | Class::FarClock));
    let slack = SLACK + if has_wrong_clock { NEAR_CLOCK_MILLIS * MILLI } else { 0 };
    for job in facts.runs.values().flat_map(|run| &run.jobs) {
        if job.outcome.as_deref() == Some("cancelled") && job.attempts == 0 {
            let started = facts.started(&job.id).count();
            judgement.check(Invariant::CancelledNeverStarts, started == 0, || {
                format!("{} was cancelled before it was placed, but {started} containers started", job.id)
            });
        }
        for attempt in facts.attempts_of(&job.id) {
            over(facts, attempt, slack, judgement);
            if has_wrong_clock && attempt.outcome.is_some() {
                let true_times = facts.history.began.saturating_sub(slack)..=facts.history.ended + slack;
                judgement.check(
                    Invariant::TrueTime,
                    true_times.contains(&(attempt.finished_at * MILLI)),
                    || format!("{} ended at {} ms, outside of this run", attempt.id, attempt.finished_at),
                );
            }
            if matches!(attempt.outcome.as_deref(), Some("succeeded" | "failed")) {
                let started = facts.started(&job.id).any(|container| container.attempt == attempt.id);
                judgement.check(Invariant::OneContainer, started, || {
                    format!("{} is {:?}, but none of its containers started", attempt.id, attempt.outcome)
                });
            }
        }
    }
    slots(facts, judgement);
}

fn overlap(facts: &Facts<'_>, earlier: &Container, later: &Container, judgement: &mut Judgement) {
    let [one, other] = [earlier, later].map(|container| container.ran(facts.history.ended));
    let both = one.iter().flat_map(|a| other.iter().map(|b| a.1.min(b.1).saturating_sub(a.0.max(b.0))));
    let both = both.max().unwrap_or_default();
    judgement.check(Invariant::NoOverlap, both <= facts.time_without_lease(earlier), || {
        format!(
            "{} on {} and {} on {} ran at the same time for {} ms",
            earlier.attempt,
            name(facts, earlier),
            later.attempt,
            name(facts, later),
            both / MILLI
        )
    });
}

/// Checks that the containers of a finished attempt have ended. This applies to every outcome, so that it
/// also detects an attempt that was finished by a report meant for another one.
fn over(facts: &Facts<'_>, attempt: &Attempt, slack: Nanos, judgement: &mut Judgement) {
    let containers = facts.history.containers.iter().filter(|container| container.attempt == attempt.id);
    let is_lost = attempt.outcome.as_deref() == Some("lost");
    let alone =
        containers.clone().next().filter(|_| is_lost).map_or(0, |first| facts.time_without_lease(first));
    let over = attempt.finished_at * MILLI + slack + alone;
    let periods = containers.clone().flat_map(|container| container.ran(facts.history.ended));
    let last = periods.map(|(_, to)| to).max();
    if let Some(last) = last.filter(|_| attempt.outcome.is_some()) {
        judgement.check(Invariant::OverIsOver, last <= over, || {
            let id = &attempt.id;
            let outcome = &attempt.outcome;
            let reason = &attempt.reason;
            let late = (last - over) / MILLI;
            let containers = Vec::from_iter(containers);
            format!("{id} still ran {late} ms after it was {outcome:?} ({reason}): {containers:?}")
        });
    }
}

fn name(facts: &Facts<'_>, container: &Container) -> String {
    let node = facts.history.nodes.iter().find(|node| node.id == container.node);
    node.map_or_else(|| container.node.clone(), |node| node.name.clone())
}

/// Checks that each container matches an attempt by id, fence and node, and that each attempt started at most
/// one container.
fn one_each(facts: &Facts<'_>, job: &str, containers: &[&Container], judgement: &mut Judgement) {
    for container in containers {
        let attempts = facts.attempts_of(job);
        let holds = attempts.iter().any(|attempt| {
            attempt.id == container.attempt
                && attempt.fence == container.fence
                && attempt.node == container.node
        });
        judgement.check(Invariant::OneContainer, holds, || {
            let Container { attempt, fence, .. } = container;
            format!(
                "a container of {attempt} with fence {fence} on {} matches no attempt: {:?}",
                name(facts, container),
                attempts.iter().map(|attempt| (&attempt.id, attempt.fence)).collect::<Vec<_>>()
            )
        });
    }
    for attempt in facts.attempts_of(job) {
        let started = facts.started(job).filter(|container| container.attempt == attempt.id).count();
        judgement.check(Invariant::OneContainer, started <= 1, || {
            format!("{started} containers started for {}", attempt.id)
        });
    }
}

fn slots(facts: &Facts<'_>, judgement: &mut Judgement) {
    for node in &facts.history.nodes {
        let mut changes = Vec::new();
        for container in facts.history.containers.iter().filter(|container| container.node == node.id) {
            let Some(started) = container.started else { continue };
            changes.push((started, 1));
            changes.push((container.ended.unwrap_or(facts.history.ended), -1));
        }
        // At equal times, count the end before the start.
        changes.sort_unstable();
        let mut running = 0_i64;
        for (at, change) in changes {
            running += change;
            if change > 0 {
                judgement.check(Invariant::Slots, running <= node.slots as i64, || {
                    let after = at.saturating_sub(facts.history.began) / MILLI;
                    format!("{} ran {running} containers in {} slots after {after} ms", node.name, node.slots)
                });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::sample::{SECOND, Sample, found};
    use super::*;
    use crate::history::{Fault, TOO_LATE};
    use crate::work::Kind;

    fn overlapping(kind: Kind) -> (Sample, String) {
        let mut sample = Sample::new();
        let run = sample.accepted("k", kind);
        sample.lost_first(&run, 0);
        let later = sample.container(&run, 0, 2).started;
        sample.container(&run, 0, 1).ended = later.map(|at| at + SECOND / 2);
        (sample, run)
    }

    #[test]
    fn overlapping_attempts_are_reported() {
        assert_eq!(found(&overlapping(Kind::Short).0), [Invariant::NoOverlap]);
    }

    #[test]
    fn only_jobs_without_a_lock_may_overlap_and_only_for_their_time() {
        for (kind, safe_job_ms, expected) in [
            (Kind::Short, 1000, &[][..]),
            (Kind::Short, 100, &[Invariant::NoOverlap]),
            (Kind::Exclusive, 1000, &[Invariant::NoOverlap]),
        ] {
            let (mut sample, _) = overlapping(kind);
            sample.history.safe_job_ms = safe_job_ms;
            assert_eq!(found(&sample), expected, "{kind:?} with {safe_job_ms} ms");
        }
    }

    #[test]
    fn job_in_a_group_may_overlap_until_its_first_step() {
        let (mut sample, run) = overlapping(Kind::Exclusive);
        sample.history.safe_job_ms = 1000;
        sample.attempt(&run, 0, 1).started_at = None;
        assert_eq!(found(&sample), []);
    }

    #[test]
    fn containers_that_ran_nothing_or_were_paused_do_not_overlap() {
        let (mut sample, run) = overlapping(Kind::Short);
        sample.container(&run, 0, 1).exit = Some(TOO_LATE);
        assert_eq!(found(&sample), [Invariant::OneContainer], "it has output");
        sample.output(&run, 0, 1).log = Some(String::new());
        assert_eq!(found(&sample), []);
        let (mut sample, run) = overlapping(Kind::Short);
        let start = sample.container(&run, 0, 2).started.expect("it started");
        sample.container(&run, 0, 1).still = vec![(start, start + SECOND)];
        assert_eq!(found(&sample), []);
        sample.container(&run, 0, 1).still = vec![(start + SECOND / 4, start + SECOND)];
        assert_eq!(found(&sample), [Invariant::NoOverlap]);
    }

    #[test]
    fn container_that_outlives_its_attempt_is_reported() {
        let mut sample = Sample::new();
        let run = sample.accepted("k", Kind::Short);
        let ended = sample.container(&run, 0, 1).ended.expect("it ended");
        sample.attempt(&run, 0, 1).finished_at = ended / MILLI - 300;
        assert_eq!(found(&sample), [Invariant::OverIsOver]);
        let fault = Fault {
            class: Class::Clock,
            nodes: vec![0],
            words: String::new(),
            effect: 1,
            began: 1,
            ended: 2,
        };
        sample.history.faults.push(fault);
        assert_eq!(found(&sample), []);
        sample.attempt(&run, 0, 1).finished_at += 3_600_000;
        assert_eq!(found(&sample), [Invariant::TrueTime]);
    }

    #[test]
    fn end_that_a_busy_engine_reports_late_is_read_from_the_output() {
        let mut sample = Sample::new();
        let run = sample.accepted("k", Kind::Short);
        let ended = sample.container(&run, 0, 1).ended.expect("it ended");
        sample.attempt(&run, 0, 1).finished_at = ended / MILLI;
        sample.container(&run, 0, 1).ended = Some(ended + 10 * SECOND);
        assert_eq!(found(&sample), [Invariant::OverIsOver]);

        sample.history = sample.history();
        sample.history.use_printed_ends();
        assert_eq!(found(&sample), []);

        // The script itself must still have ended in time.
        sample.attempt(&run, 0, 1).finished_at -= 500;
        assert_eq!(found(&sample), [Invariant::OverIsOver]);
    }

    #[test]
    fn container_without_an_attempt_is_reported() {
        let mut sample = Sample::new();
        let run = sample.accepted("k", Kind::Short);
        sample.container(&run, 0, 1).fence += 1;
        assert_eq!(found(&sample), [Invariant::OneContainer]);
    }

    #[test]
    fn attempt_with_two_started_containers_is_reported() {
        let mut sample = Sample::new();
        let run = sample.accepted("k", Kind::Short);
        let mut again = sample.container(&run, 0, 1).clone();
        again.started = again.ended;
        again.ended = again.ended.map(|at| at + SECOND);
        sample.history.containers.push(again);
        assert_eq!(found(&sample), [Invariant::OneContainer]);
    }

    #[test]
    fn success_without_a_container_is_reported() {
        let mut sample = Sample::new();
        sample.accepted("k", Kind::Short);
        sample.history.containers.clear();
        // Reported once for the success and once for its output.
        assert_eq!(found(&sample), [Invariant::OneContainer; 2]);
    }

    #[test]
    fn container_of_a_job_cancelled_before_placement_is_reported() {
        let mut sample = Sample::new();
        let run = sample.accepted("k", Kind::Stuck);
        sample.cancel(&run);
        sample.never_placed(&run, 0);
        assert_eq!(found(&sample), []);
        sample.history.containers.push(Container {
            id: "c".to_owned(),
            node: sample.history.nodes[0].id.clone(),
            attempt: format!("{run}.0/1"),
            fence: 9,
            started: Some(SECOND),
            ended: Some(2 * SECOND),
            cut_off: false,
            exit: None,
            still: Vec::new(),
        });
        assert!(found(&sample).contains(&Invariant::CancelledNeverStarts));
    }

    #[test]
    fn more_containers_than_slots_are_reported() {
        let mut sample = Sample::new();
        let runs: Vec<_> = ["a", "b", "c"].map(|key| sample.accepted(key, Kind::Short)).into();
        let first = sample.container(&runs[0], 0, 1).clone();
        let last = sample.container(&runs[2], 0, 1).ended;
        for run in &runs {
            sample.attempt(run, 0, 1).node.clone_from(&first.node);
            let container = sample.container(run, 0, 1);
            container.node = first.node.clone();
            container.started = first.started;
            container.ended = last;
        }
        assert_eq!(found(&sample), [Invariant::Slots]);
        sample.container(&runs[0], 0, 1).ended = first.ended;
        sample.container(&runs[2], 0, 1).started = first.ended;
        assert_eq!(found(&sample), []);
    }
}
