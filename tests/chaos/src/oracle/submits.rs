//! Checks that every accepted request created exactly one run, that refused ones created none, and that
//! acknowledged runs stay visible.

use std::collections::{BTreeMap, BTreeSet};

use crate::history::{Action, Answer, Nanos};

use super::facts::Facts;
use super::{Invariant, Judgement};

pub(super) fn judge(facts: &Facts<'_>, judgement: &mut Judgement) {
    seen(facts, judgement);
    if facts.history.views.is_empty() {
        return;
    }
    accepted(facts, judgement);
    refused(facts, judgement);
    reruns(facts, judgement);
}

/// Returns the runs of each key, without reruns.
fn runs_of_keys<'a>(facts: &'a Facts<'_>) -> BTreeMap<&'a str, Vec<&'a str>> {
    let mut found = BTreeMap::<_, Vec<_>>::new();
    for run in facts.runs.values().filter(|run| run.rerun_of.is_none()) {
        if let Some(key) = Facts::key(run) {
            found.entry(key).or_default().push(run.id.as_str());
        }
    }
    found
}

fn accepted(facts: &Facts<'_>, judgement: &mut Judgement) {
    let runs = runs_of_keys(facts);
    for (key, tries) in &facts.by_key {
        let answers: BTreeSet<&str> = tries
            .iter()
            .filter_map(|operation| match &operation.answer {
                Answer::Done(id) => Some(id.as_str()),
                _ => None,
            })
            .collect();
        // Deliveries that have not become runs are reported elsewhere.
        if answers.is_empty() || answers.iter().all(|id| facts.history.pending.contains(*id)) {
            continue;
        }
        let there = runs.get(key).map_or(&[][..], Vec::as_slice);
        let right = answers.len() == 1
            && there.len() == 1
            && tries
                .iter()
                .filter(|operation| matches!(operation.answer, Answer::Done(_)))
                .all(|operation| facts.made(operation).is_some_and(|run| run.id == there[0]));
        judgement.check(Invariant::AcceptedOnce, right, || {
            format!("{key} was accepted as {answers:?}, but its runs are {there:?}")
        });
    }
}

fn refused(facts: &Facts<'_>, judgement: &mut Judgement) {
    let runs = runs_of_keys(facts);
    for (key, tries) in &facts.by_key {
        if tries.iter().all(|operation| matches!(operation.answer, Answer::Refused(_))) {
            judgement.check(Invariant::RefusedIsAbsent, !runs.contains_key(key), || {
                format!("{key} was always refused, but run {:?} exists", runs[key])
            });
        }
    }
    for (key, there) in &runs {
        judgement.check(Invariant::RefusedIsAbsent, facts.by_key.contains_key(key), || {
            format!("run {there:?} exists, but no client requested {key}")
        });
    }
}

/// Reruns have no key. So each accepted rerun must exist, and there may not be more reruns than accepted and
/// unknown requests.
fn reruns(facts: &Facts<'_>, judgement: &mut Judgement) {
    let mut unknown = BTreeMap::<&str, usize>::new();
    let mut done = BTreeMap::<&str, BTreeSet<&str>>::new();
    for operation in &facts.history.operations {
        let Action::Rerun { run: of } = &operation.action else { continue };
        match &operation.answer {
            Answer::Done(id) => {
                let fresh = done.entry(of).or_default().insert(id);
                let there = facts.runs.get(id).is_some_and(|run| run.rerun_of.as_ref() == Some(of));
                judgement.check(Invariant::AcceptedOnce, fresh && there, || {
                    format!(
                        "a rerun of {of} was accepted as {id}, which does not exist or was returned twice"
                    )
                });
            }
            Answer::Uncertain(_) => *unknown.entry(of).or_default() += 1,
            Answer::Refused(_) => {}
        }
    }
    let mut there = BTreeMap::<&str, usize>::new();
    for run in facts.runs.values() {
        if let Some(of) = &run.rerun_of {
            *there.entry(of).or_default() += 1;
        }
    }
    for (of, there) in there {
        let most = done.get(of).map_or(0, BTreeSet::len) + unknown.get(of).copied().unwrap_or_default();
        judgement.check(Invariant::RefusedIsAbsent, there <= most, || {
            format!("{of} has {there} reruns, but at most {most} were requested")
        });
    }
}

fn seen(facts: &Facts<'_>, judgement: &mut Judgement) {
    let mut known = BTreeMap::<&str, Nanos>::new();
    for operation in &facts.history.operations {
        if let (Answer::Done(id), Action::Submit { .. } | Action::Rerun { .. }) =
            (&operation.answer, &operation.action)
        {
            let at = known.entry(id).or_insert(operation.answered);
            *at = (*at).min(operation.answered);
        }
    }
    for sighting in &facts.history.sightings {
        if known.get(sighting.run.as_str()).is_some_and(|at| *at < sighting.asked) {
            judgement.check(Invariant::AcknowledgedIsSeen, sighting.seen.is_some(), || {
                format!(
                    "run {} was acknowledged, but node {} did not know it later",
                    sighting.run,
                    sighting.node + 1
                )
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::sample::{Sample, found};
    use super::*;
    use crate::work::Kind;

    #[test]
    fn accepted_submit_with_one_run_is_correct() {
        let mut sample = Sample::new();
        let run = sample.accepted("k", Kind::Short);
        sample.unknown("k", Kind::Short);
        sample.saw(&run, true);
        let repeated = sample.rerun(&run, true);
        sample.saw(&repeated, true);
        assert_eq!(found(&sample), []);
    }

    #[test]
    fn rerun_may_sort_before_the_run_it_repeats() {
        let mut sample = Sample::new();
        let first = sample.second_run_attempt("k", Kind::Chain);
        let run = sample.accepted("k", Kind::Chain);
        assert!(first < run);
        sample.repeats(&first, &run);
        assert_eq!(found(&sample), []);
    }

    #[test]
    fn lost_submit_is_reported() {
        let mut sample = Sample::new();
        let run = sample.accepted("k", Kind::Short);
        sample.forget(&run);
        assert_eq!(found(&sample), [Invariant::AcceptedOnce]);
        let mut sample = Sample::new();
        let run = sample.accepted("k", Kind::Chain);
        sample.forget(&run);
        assert_eq!(found(&sample), [Invariant::AcceptedOnce]);
        sample.history.pending.insert(format!("D-{run}"));
        assert_eq!(found(&sample), []);
    }

    #[test]
    fn duplicated_submit_is_reported() {
        let mut sample = Sample::new();
        sample.accepted("k", Kind::Short);
        sample.accepted("k", Kind::Short);
        assert_eq!(found(&sample), [Invariant::AcceptedOnce]);
        // The same if only one of the two was answered.
        let mut sample = Sample::new();
        sample.accepted("k", Kind::Short);
        sample.unknown("k", Kind::Short);
        sample.run("k", Kind::Short);
        assert_eq!(found(&sample), [Invariant::AcceptedOnce]);
    }

    #[test]
    fn refused_submit_may_not_exist_but_an_unknown_one_may() {
        let mut sample = Sample::new();
        sample.refused("k", Kind::Short);
        assert_eq!(found(&sample), []);
        sample.run("k", Kind::Short);
        assert_eq!(found(&sample), [Invariant::RefusedIsAbsent]);
        sample.unknown("k", Kind::Short);
        assert_eq!(found(&sample), []);
    }

    #[test]
    fn run_without_a_request_is_reported() {
        let mut sample = Sample::new();
        sample.run("k", Kind::Short);
        assert_eq!(found(&sample), [Invariant::RefusedIsAbsent]);
    }

    #[test]
    fn lost_and_unrequested_reruns_are_reported() {
        let mut sample = Sample::new();
        let run = sample.accepted("k", Kind::Short);
        let repeated = sample.rerun(&run, true);
        sample.forget(&repeated);
        assert_eq!(found(&sample), [Invariant::AcceptedOnce]);
        let mut sample = Sample::new();
        let run = sample.accepted("k", Kind::Short);
        sample.rerun(&run, false);
        assert_eq!(found(&sample), [Invariant::RefusedIsAbsent]);
    }

    #[test]
    fn acknowledged_run_that_vanishes_is_reported() {
        let mut sample = Sample::new();
        let run = sample.accepted("k", Kind::Short);
        sample.saw(&run, false);
        assert_eq!(found(&sample), [Invariant::AcknowledgedIsSeen]);
    }
}
