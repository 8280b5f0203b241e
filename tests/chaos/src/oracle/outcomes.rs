//! Checks that each job ends once, with the outcome of its last attempt, and with an outcome that its script
//! allows.

use std::collections::BTreeMap;

use crate::history::{Attempt, Job, Run};
use crate::work::{self, After};

use super::facts::Facts;
use super::{Invariant, Judgement};

/// The number of lost attempts after which a job ends. All jobs of the workload use this setting.
const MOST_ATTEMPTS: usize = 5;

pub(super) fn judge(facts: &Facts<'_>, judgement: &mut Judgement) {
    never_change(facts, judgement);
    for (run, job, planned) in facts.jobs() {
        let attempts = facts.attempts_of(&job.id);
        judgement.expect(Invariant::OneOutcome, is_of_last_attempt(job, attempts));
        if job.outcome.is_some() {
            judgement.expect(Invariant::ExpectedOutcome, is_as_it_must(facts, run, job, planned));
        }
    }
}

/// Compares everything that clients saw, in order of time, with the final state.
fn never_change(facts: &Facts<'_>, judgement: &mut Judgement) {
    let mut outcomes = BTreeMap::<String, String>::new();
    let mut attempts = BTreeMap::<String, u64>::new();
    let sightings = facts.history.sightings.iter().filter_map(|sighting| sighting.seen.as_ref());
    for run in sightings.chain(facts.runs.values()) {
        let of_jobs = run.jobs.iter().map(|job| (&job.id, &job.outcome));
        for (id, outcome) in of_jobs.chain([(&run.id, &run.outcome)]) {
            let Some(outcome) = outcome else { continue };
            let first = outcomes.entry(id.clone()).or_insert_with(|| outcome.clone());
            judgement.check(Invariant::OneOutcome, first == outcome, || {
                format!("the outcome of {id} changed from {first} to {outcome}")
            });
        }
        for job in &run.jobs {
            let most = attempts.entry(job.id.clone()).or_default();
            *most = (*most).max(job.attempts);
        }
    }
    for job in facts.runs.values().flat_map(|run| &run.jobs) {
        let most = attempts.get(&job.id).copied().unwrap_or_default();
        judgement.check(Invariant::OneOutcome, most <= job.attempts, || {
            format!("{} had {most} attempts and later only {}", job.id, job.attempts)
        });
    }
}

fn is_of_last_attempt(job: &Job, attempts: &[Attempt]) -> Result<(), String> {
    let show = || {
        let each = attempts.iter().map(|attempt| format!("{} {:?}", attempt.fence, attempt.outcome));
        format!("{} is {:?}; its attempts: {:?}", job.id, job.outcome, each.collect::<Vec<_>>())
    };
    if attempts.len() as u64 != job.attempts {
        return Err(format!("{} counts {} attempts; {}", job.id, job.attempts, show()));
    }
    if !attempts.windows(2).all(|two| two[0].fence < two[1].fence) {
        return Err(format!("the fences do not increase: {}", show()));
    }
    let Some((last, before)) = attempts.split_last() else {
        return match job.outcome.as_deref() {
            None | Some("cancelled" | "skipped") => Ok(()),
            Some(_) => Err(format!("the job ended without an attempt: {}", show())),
        };
    };
    if before.iter().any(|attempt| attempt.outcome.as_deref() != Some("lost")) {
        return Err(format!("an attempt that was not lost was repeated: {}", show()));
    }
    match (job.outcome.as_deref(), last.outcome.as_deref()) {
        (None, _) | (Some("cancelled"), Some("lost")) => Ok(()),
        (job, last) if job == last => Ok(()),
        _ => Err(format!("the job's outcome is not that of its last attempt: {}", show())),
    }
}

fn is_as_it_must(facts: &Facts<'_>, run: &Run, job: &Job, planned: work::Job) -> Result<(), String> {
    let found = job.outcome.as_deref().unwrap_or_default();
    let of_need = |key: &&str| run.jobs.iter().find(|need| need.key == **key)?.outcome.as_deref();
    let may_run =
        planned.after == After::Always || planned.needs.iter().all(|need| of_need(need) == Some("succeeded"));
    let expected = match (may_run, planned.exit) {
        (false, _) => "skipped",
        (true, 0) => "succeeded",
        (true, _) => "failed",
    };
    let holds = match found {
        "cancelled" => facts.cancelled.contains(run.id.as_str()),
        "lost" => facts.attempts_of(&job.id).len() >= MOST_ATTEMPTS,
        found => found == expected,
    };
    let reason = || facts.attempts_of(&job.id).last().map(|last| last.reason.clone()).unwrap_or_default();
    if holds { Ok(()) } else { Err(format!("{} is {found}, not {expected}: {}", job.id, reason())) }
}

#[cfg(test)]
mod tests {
    use super::super::sample::{Sample, found};
    use super::*;
    use crate::work::Kind;

    #[test]
    fn lost_and_cancelled_attempts_are_accepted() {
        let mut sample = Sample::new();
        let run = sample.accepted("a", Kind::Short);
        sample.lost_first(&run, 0);
        let run = sample.accepted("b", Kind::Long);
        sample.cancel(&run);
        sample.ends(&run, 0, "cancelled");
        sample.accepted("c", Kind::Broken);
        assert_eq!(found(&sample), []);
    }

    #[test]
    fn changed_outcome_is_reported() {
        let mut sample = Sample::new();
        let run = sample.accepted("k", Kind::Short);
        sample.saw_outcome(&run, "failed");
        assert_eq!(found(&sample), [Invariant::OneOutcome, Invariant::OneOutcome]);
    }

    #[test]
    fn outcome_of_an_earlier_attempt_is_reported() {
        let mut sample = Sample::new();
        let run = sample.accepted("k", Kind::Short);
        sample.lost_first(&run, 0);
        sample.attempt(&run, 0, 2).outcome = Some("lost".to_owned());
        assert_eq!(found(&sample), [Invariant::OneOutcome]);
        sample.attempt(&run, 0, 2).outcome = Some("succeeded".to_owned());
        sample.attempt(&run, 0, 2).fence = 1;
        sample.container(&run, 0, 2).fence = 1;
        assert_eq!(found(&sample), [Invariant::OneOutcome]);
    }

    #[test]
    fn repeated_attempt_that_was_not_lost_is_reported() {
        let mut sample = Sample::new();
        let run = sample.accepted("k", Kind::Short);
        sample.lost_first(&run, 0);
        sample.attempt(&run, 0, 1).outcome = Some("failed".to_owned());
        assert!(found(&sample).contains(&Invariant::OneOutcome));
    }

    #[test]
    fn outcome_that_the_script_cannot_cause_is_reported() {
        for outcome in ["failed", "cancelled", "lost", "timed_out"] {
            let mut sample = Sample::new();
            let run = sample.accepted("k", Kind::Short);
            sample.ends(&run, 0, outcome);
            assert!(found(&sample).contains(&Invariant::ExpectedOutcome), "{outcome}");
        }
    }
}
