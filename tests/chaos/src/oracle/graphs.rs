//! Checks that jobs start only after the jobs they need.

use crate::history::{Container, Job, MILLI, Run};
use crate::work::{self, After};

use super::facts::Facts;
use super::{Invariant, Judgement};

pub(super) fn judge(facts: &Facts<'_>, judgement: &mut Judgement) {
    for (run, job, planned) in facts.jobs() {
        for started in facts.started(&job.id) {
            for need in planned.needs {
                judgement.expect(Invariant::ParentsFirst, after(facts, run, started, need, planned));
            }
        }
    }
}

fn after(
    facts: &Facts<'_>,
    run: &Run,
    started: &Container,
    need: &str,
    planned: work::Job,
) -> Result<(), String> {
    let child = &started.attempt;
    let Some(need) = run.jobs.iter().find(|job| job.key == need) else {
        return Err(format!("{child} needs {need}, but {} has no such job", run.id));
    };
    let Job { id, outcome, attempts, .. } = need;
    if planned.after == After::Success && outcome.as_deref() != Some("succeeded") {
        return Err(format!("{child} started, but {id}, which it needs, is {outcome:?}"));
    }
    // Check only the last attempt. Earlier ones were lost, and a dead node may still run them.
    let last = format!("{id}/{attempts}");
    let Some(parent) = facts.started(id).find(|container| container.attempt == last) else { return Ok(()) };
    match (parent.ended, started.started) {
        (Some(ended), Some(at)) if ended <= at => Ok(()),
        // A job that has ended as lost may still run on its node.
        (Some(ended), Some(at))
            if outcome.as_deref() == Some("lost") && ended <= at + facts.time_without_lease(parent) =>
        {
            Ok(())
        }
        (ended, at) => {
            let early = ended.zip(at).map(|(ended, at)| format!("{} ms early", (ended - at) / MILLI));
            Err(format!("{child} started before {last} had ended ({})", early.unwrap_or_default()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::sample::{SECOND, Sample, found};
    use super::*;
    use crate::work::Kind;

    #[test]
    fn jobs_in_order_are_accepted() {
        let mut sample = Sample::new();
        for (key, kind) in [("a", Kind::Chain), ("b", Kind::Diamond), ("c", Kind::Broken)] {
            sample.accepted(key, kind);
        }
        assert_eq!(found(&sample), []);
    }

    #[test]
    fn job_that_starts_before_its_need_ended_is_reported() {
        let mut sample = Sample::new();
        let run = sample.accepted("k", Kind::Chain);
        let child = sample.container(&run, 1, 1).started;
        sample.container(&run, 0, 1).ended = child.map(|at| at + SECOND / 10);
        assert_eq!(found(&sample), [Invariant::ParentsFirst]);
    }

    #[test]
    fn job_that_starts_after_its_need_failed_is_reported() {
        let mut sample = Sample::new();
        let run = sample.accepted("k", Kind::Broken);
        sample.placed(&run, 1, "succeeded");
        assert!(found(&sample).contains(&Invariant::ParentsFirst));
    }
}
