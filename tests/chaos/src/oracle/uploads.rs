//! Checks the uploads that faults have started and hit.

use crate::history::{Attempt, Output};
use crate::upload::{self, FILE};

use super::facts::Facts;
use super::{Invariant, Judgement};

pub(super) fn judge(facts: &Facts<'_>, judgement: &mut Judgement) {
    let jobs = facts.runs.values().filter(|run| run.name == upload::NAME).flat_map(|run| &run.jobs);
    for attempt in jobs.flat_map(|job| facts.attempts_of(&job.id)) {
        let output = facts.history.outputs.get(&attempt.id).cloned().unwrap_or_default();
        judgement.check(Invariant::UploadWholeOrAbsent, holds(attempt, &output), || {
            format!("{attempt:?} left {output:?}")
        });
    }
}

fn holds(attempt: &Attempt, output: &Output) -> bool {
    let written = output.log.as_deref().and_then(|log| upload::printed_digest(log, FILE));
    let is_whole = output.artifacts.get(FILE).is_some_and(|(read, _)| written == Some(read));
    match attempt.outcome.as_deref() {
        Some("succeeded") => is_whole,
        Some("lost") => is_whole || attempt.artifacts.is_empty(),
        // On a disk that is completely full, the script itself fails.
        _ => attempt.artifacts.is_empty() && (written.is_none() || upload::was_refused(&attempt.reason)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Artifact;

    #[test]
    fn upload_that_is_partial_or_fails_without_a_cause_is_reported() {
        for (outcome, reason, read, expected) in [
            ("succeeded", "", Some("whole"), true),
            ("succeeded", "", Some("half"), false),
            ("succeeded", "", None, false),
            ("lost", "", None, true),
            ("lost", "", Some("half"), false),
            ("failed", "no room (raft.min_free_mib)", None, true),
            ("failed", "no room (raft.min_free_mib)", Some("half"), false),
            ("failed", "broken pipe", None, false),
        ] {
            let attempt = Attempt {
                outcome: Some(outcome.to_owned()),
                reason: reason.to_owned(),
                artifacts: read.iter().map(|_| Artifact::default()).collect(),
                ..Attempt::default()
            };
            let artifacts =
                read.into_iter().map(|digest| (FILE.to_owned(), (digest.to_owned(), String::new())));
            let output = Output { log: Some(format!("whole  {FILE}\n")), artifacts: artifacts.collect() };
            assert_eq!(holds(&attempt, &output), expected, "{attempt:?} {read:?}");
        }
    }
}
