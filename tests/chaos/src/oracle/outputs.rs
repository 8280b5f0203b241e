//! Checks the output and artifacts of attempts, byte by byte.

use fixtures::without_header;

use crate::history::{Attempt, MILLI, Nanos, Output, Run, TOO_LATE};
use crate::work::{ARTIFACT, Job, Kind};

use super::facts::Facts;
use super::{Invariant, Judgement};

/// The allowed difference, because scripts print times in hundredths of a second.
const SLACK: Nanos = 100 * MILLI;
/// How late Docker may report a start. On a busy machine that is long after the script has begun.
const LATE: Nanos = 2_000 * MILLI;

pub(super) fn judge(facts: &Facts<'_>, judgement: &mut Judgement) {
    for (run, job, planned) in facts.jobs() {
        for (number, attempt) in (attempts_before(facts, run) + 1..).zip(facts.attempts_of(&job.id)) {
            let whole = matches!(attempt.outcome.as_deref(), Some("succeeded" | "failed"));
            let nothing = Output::default();
            let output = facts.history.outputs.get(&attempt.id).unwrap_or(&nothing);
            // Only an attempt that never got to its first step may have no log.
            let has_container = facts.started(&job.id).any(|one| one.attempt == attempt.id);
            if whole || output.log.is_some() || has_container && attempt.started_at.is_some() {
                judgement.expect(Invariant::OutputExact, log(run, planned, attempt, number, output, whole));
            }
            if let Some(text) = &output.log {
                judgement.expect(Invariant::OneContainer, within(facts, attempt, without_header(text)));
            }
            if whole {
                let found = artifacts(run, planned, attempt, number, output);
                judgement.expect(Invariant::ArtifactsExact, found);
            }
        }
    }
}

/// How many run attempts came before those of a run. The rerun of a push counts on from all earlier reruns, and
/// clients do not know their order. So this is what its first output says, but at least what the repeated run used.
fn attempts_before(facts: &Facts<'_>, run: &Run) -> u64 {
    let repeated = run.rerun_of.as_ref().and_then(|id| facts.runs.get(id));
    let Some(repeated) =
        repeated.filter(|_| facts.kind(run).is_some_and(|kind| Kind::GRAPHS.contains(&kind)))
    else {
        return 0;
    };
    let used = repeated.jobs.iter().map(|job| job.attempts).fold(1, u64::max);
    let mut attempts = run.jobs.iter().flat_map(|job| (1..).zip(facts.attempts_of(&job.id)));
    let printed = attempts.find_map(|(number, attempt)| {
        let log = facts.history.outputs.get(&attempt.id)?.log.as_ref()?;
        Job::run_attempt(without_header(log))?.checked_sub(number)
    });
    printed.unwrap_or_default().max(attempts_before(facts, repeated) + used)
}

fn log(
    run: &Run,
    planned: Job,
    attempt: &Attempt,
    number: u64,
    output: &Output,
    whole: bool,
) -> Result<(), String> {
    let Some(text) = &output.log else {
        return Err(format!("the log of {} cannot be read", attempt.id));
    };
    if whole && text.len() as u64 != attempt.log_bytes {
        return Err(format!(
            "{} recorded {} bytes of output, but {} were read",
            attempt.id,
            attempt.log_bytes,
            text.len()
        ));
    }
    let words = |error| format!("{} ({:?}): {error}", attempt.id, attempt.outcome);
    planned.check_output(without_header(text), &run.id, number, whole).map_err(words)
}

/// Checks that the script ran only while its container did.
fn within(facts: &Facts<'_>, attempt: &Attempt, text: &str) -> Result<(), String> {
    let job = attempt.id.split('/').next().unwrap_or_default();
    let Some(container) = facts.started(job).find(|container| container.attempt == attempt.id) else {
        return if Job::without_words(text).is_empty() {
            Ok(())
        } else {
            Err(format!("{} has output, but none of its containers started", attempt.id))
        };
    };
    if container.exit == Some(TOO_LATE) && !Job::without_words(text).is_empty() {
        return Err(format!(
            "{} has output, but its container exited because it started too late",
            attempt.id
        ));
    }
    let at = |seconds: f64| facts.history.since_boot(seconds);
    let known = container.ended.filter(|_| !container.cut_off);
    let from = container.started.unwrap_or_default();
    let to = known.unwrap_or(Nanos::MAX - SLACK);
    let (begin, end) = Job::times(text);
    let outside = [begin, end].into_iter().flatten().map(at).find(|at| *at + LATE < from || *at > to + SLACK);
    match outside {
        None => Ok(()),
        Some(at) => {
            let off = at as i64 - from as i64;
            Err(format!(
                "{} wrote output {} ms after its container started, but the container was not running then",
                attempt.id,
                off / MILLI as i64
            ))
        }
    }
}

fn artifacts(run: &Run, planned: Job, attempt: &Attempt, number: u64, output: &Output) -> Result<(), String> {
    let names: Vec<_> = attempt.artifacts.iter().map(|artifact| artifact.path.as_str()).collect();
    let expected: &[&str] = if planned.keeps { &[ARTIFACT] } else { &[] };
    if names != expected {
        return Err(format!("{} stored the artifacts {names:?}, expected {expected:?}", attempt.id));
    }
    for artifact in &attempt.artifacts {
        let wanted = planned.artifact(&run.id, number);
        let found = output.artifacts.get(&artifact.path);
        let right = found.is_some_and(|(digest, bytes)| *digest == artifact.sha256 && *bytes == wanted);
        if !right || artifact.size != wanted.len() as u64 {
            return Err(format!("{} stored {artifact:?}, but {found:?} was read", attempt.id));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::sample::{SECOND, Sample, found};
    use super::*;

    #[test]
    fn missing_log_of_a_lost_attempt_is_reported() {
        let mut sample = Sample::new();
        let run = sample.accepted("k", Kind::Short);
        sample.lost_first(&run, 0);
        sample.output(&run, 0, 1).log = None;
        assert_eq!(found(&sample), [Invariant::OutputExact]);
    }

    #[test]
    fn rerun_of_a_push_must_count_on() {
        let mut sample = Sample::new();
        let first = sample.accepted("k", Kind::Broken);
        let again = sample.run("k", Kind::Broken);
        sample.repeats(&again, &first);
        assert!(found(&sample).contains(&Invariant::OutputExact));

        let mut sample = Sample::new();
        let first = sample.accepted("k", Kind::Broken);
        let again = sample.second_run_attempt("k", Kind::Broken);
        sample.repeats(&again, &first);
        assert_eq!(found(&sample), []);
    }

    #[test]
    fn missing_output_line_is_reported() {
        let mut sample = Sample::new();
        let run = sample.accepted("k", Kind::Short);
        let output = sample.output(&run, 0, 1);
        output.log = output.log.take().map(|text| text.replace("line 3\n", ""));
        assert_eq!(found(&sample), [Invariant::OutputExact]);
        sample.output(&run, 0, 1).log = None;
        assert_eq!(found(&sample), [Invariant::OutputExact]);
    }

    #[test]
    fn output_outside_the_life_of_the_container_is_reported() {
        let mut sample = Sample::new();
        let run = sample.accepted("k", Kind::Short);
        let container = sample.container(&run, 0, 1);
        container.ended = container.ended.map(|at| at + 4 * SECOND);
        container.started = container.ended.map(|at| at - SECOND / 4);
        assert_eq!(found(&sample), [Invariant::OneContainer]);
    }

    #[test]
    fn artifact_with_wrong_bytes_is_reported() {
        let mut sample = Sample::new();
        let run = sample.accepted("k", Kind::Keeps);
        assert_eq!(found(&sample), []);
        sample.output(&run, 0, 1).artifacts.get_mut(ARTIFACT).expect("one").1.push('!');
        assert_eq!(found(&sample), [Invariant::ArtifactsExact]);
    }

    #[test]
    fn artifact_with_wrong_digest_is_reported() {
        let mut sample = Sample::new();
        let run = sample.accepted("k", Kind::Keeps);
        sample.output(&run, 0, 1).artifacts.get_mut(ARTIFACT).expect("one").0.push('0');
        assert_eq!(found(&sample), [Invariant::ArtifactsExact]);
        let mut sample = Sample::new();
        let run = sample.accepted("k", Kind::Keeps);
        sample.attempt(&run, 0, 1).artifacts.clear();
        assert_eq!(found(&sample), [Invariant::ArtifactsExact]);
    }
}
