//! Draws the evidence about one failed test or job from its history. `diagnosis` decides on the kind.

use std::collections::BTreeSet;

use cluster_state::{have_same_materials, test_fingerprint};
use diagnosis::{BaseFailure, BaseOutcome, FailureEvidence, FailureKind, MissingEvidence};
use domain::{Action, BuiltinAction, Flake, Outcome, StatusResult, StepSpec, TestFingerprint};

use super::history::{BaseCommit, History, JobAttempt, removed_result};
use super::stable_text;
use crate::dto::{BaseResultView, FailedTestView, FailureKindView};

impl History<'_> {
    /// Sets the test's `kind`, `flaky` and `base`.
    pub(super) fn classify_test(&self, view: &mut FailedTestView, is_from_reports: bool) {
        let test = test_fingerprint(&view.name, Some(view.message.as_str()));
        let Some(own) = self.queries.flake_record(self.own.id, test) else { return };
        let recorded = self.own.run.repo.map_or(&[][..], |repo| self.queries.flakes_of(repo, test));
        let all = recorded.iter().chain(&self.flakes);
        let flakes =
            Vec::from_iter(all.filter(|flake| flake.test.name == test.name && flake.counts_at(own.at)));
        let alike = Vec::from_iter(flakes.iter().filter(|flake| flake.explains(&own)));
        let same_code = Vec::from_iter(self.same_code.iter().filter_map(|one| self.outcomes.get(&one.id)));
        let repeats =
            same_code.iter().filter_map(|other| other.failure_of(test)).filter(|it| it.matches(test));
        let on_commit = |base: &BaseCommit<'_>| self.test_on_commit(base, test, is_from_reports, &flakes);
        let listed = self.own.attempt.test_summary().and_then(|summary| summary.fingerprints.as_deref());
        let evidence = FailureEvidence {
            is_lost: false,
            has_passed_on_same_code: same_code.iter().any(|other| other.has_passed(test, self.own.attempt)),
            failures_on_same_code: 1 + repeats.count(),
            flaky_commits: BTreeSet::from_iter(alike.iter().map(|flake| flake.commit)).len(),
            is_flaky_only_in_change: alike.iter().all(|flake| flake.is_of_same_change(&own)),
            has_any_flakes: !flakes.is_empty(),
            points_to_change: listed.and_then(|tests| tests.points_to_change(test)),
            base: self.compare_with_base(on_commit),
        };
        view.flaky = evidence.has_passed_on_same_code;
        view.kind = Some(self.kind_view(&evidence));
        let branch = self.base_branch().to_owned();
        view.base = match trace_failure(self.before_run.iter().filter_map(on_commit)) {
            BaseOutcome::Passed => Some(BaseResultView { branch, failing_since: None, may_be_older: false }),
            BaseOutcome::Failed(BaseFailure { since, may_be_older, .. }) => {
                Some(BaseResultView { branch, failing_since: Some(since), may_be_older })
            }
            BaseOutcome::NoWorkflow | BaseOutcome::Missing(_) => None,
        };
    }

    /// Classifies a failure that no test explains. `step` is the index of the step that failed the job.
    pub(super) fn classify_job(&self, step: Option<usize>) -> FailureKindView {
        let specs = self.queries.step_specs(self.own.id.job);
        let base = match step.and_then(|index| Some((index, specs.get(index)?))) {
            Some((_, StepSpec { action: Action::Native { what: BuiltinAction::Checkout, .. }, .. })) => {
                BaseOutcome::Missing(MissingEvidence::Checkout)
            }
            Some((index, spec)) => self.compare_with_base(|base| {
                base.attempts.iter().find_map(|other| self.step_in_attempt(other, index, spec))
            }),
            None => BaseOutcome::Missing(MissingEvidence::FailedStep),
        };
        let has_passed = |other: &JobAttempt<'_>| {
            other.attempt.outcome == Some(Outcome::Succeeded)
                && have_same_materials(other.attempt, self.own.attempt)
        };
        self.kind_view(&FailureEvidence {
            is_lost: self.own.attempt.outcome == Some(Outcome::Lost),
            has_passed_on_same_code: self.same_code.iter().any(has_passed),
            ..FailureEvidence::from_base(base)
        })
    }

    fn base_branch(&self) -> &str {
        self.own.run.event.compared_ref().trim_start_matches("refs/heads/")
    }

    fn kind_view(&self, evidence: &FailureEvidence) -> FailureKindView {
        let mut view = FailureKindView::from_evidence(evidence, self.base_branch(), self.base_commit);
        if evidence.kind() == FailureKind::Unknown(MissingEvidence::RemovedRun)
            && let Some(since) = self.queries.base_red_since(self.own.run)
        {
            view.description = format!("{}; it has been failing there since {since:.7}", view.description);
        }
        if self.has_lost_access && matches!(evidence.kind(), FailureKind::Unknown(_)) {
            view.description = "origin unknown: it was refused a host that other runs could reach".to_owned();
        }
        view
    }

    /// `on_commit` returns None for a commit whose runs say nothing. Only commits before the base commit may do so.
    fn compare_with_base(&self, on_commit: impl Fn(&BaseCommit<'_>) -> Option<BaseOutcome>) -> BaseOutcome {
        if self.is_added_workflow {
            return BaseOutcome::NoWorkflow;
        }
        if self.base_commit.is_none() {
            return BaseOutcome::Missing(MissingEvidence::BaseCommit);
        }
        let Some((base, older)) =
            self.from_base_commit.split_first().filter(|(base, _)| !base.attempts.is_empty())
        else {
            return self.base_without_attempts();
        };
        let first = on_commit(base).unwrap_or(BaseOutcome::Missing(MissingEvidence::BaseResult));
        let mut outcome = trace_failure(std::iter::once(first).chain(older.iter().filter_map(on_commit)));
        // The failure may have begun in a run that is gone.
        if let BaseOutcome::Failed(failure) = &mut outcome
            && let Some((_, before)) = self.queries.result_before(self.own.run, &failure.since)
        {
            failure.may_be_older |= removed_result(&before) == Some(StatusResult::Failed);
        }
        outcome
    }

    /// A verdict outlives its run, but does not say which test or step has failed.
    fn base_without_attempts(&self) -> BaseOutcome {
        let may_fail = self.queries.job(self.own.id.job).is_none_or(|job| job.may_fail);
        match self.removed_result {
            Some(StatusResult::Succeeded) if !may_fail => BaseOutcome::Passed,
            Some(StatusResult::Failed) => BaseOutcome::Missing(MissingEvidence::RemovedRun),
            _ => BaseOutcome::Missing(MissingEvidence::BaseRun),
        }
    }

    fn test_on_commit(
        &self,
        base: &BaseCommit<'_>,
        test: TestFingerprint,
        is_from_reports: bool,
        flakes: &[&Flake],
    ) -> Option<BaseOutcome> {
        let other = base.attempts.iter().find(|other| other.has_test_result())?;
        let Some(outcomes) = self.outcomes.get(&other.id) else {
            return Some(BaseOutcome::Missing(MissingEvidence::StoredResults));
        };
        Some(match outcomes.failure_of(test) {
            Some(failure) => BaseOutcome::Failed(BaseFailure {
                has_same_message: failure.matches(test),
                is_like_flake: flakes.iter().any(|flake| flake.test.matches(failure)),
                ..failure_in(other)
            }),
            None if outcomes.is_complete(is_from_reports) => BaseOutcome::Passed,
            None => BaseOutcome::Missing(MissingEvidence::BaseResult),
        })
    }

    fn step_in_attempt(&self, other: &JobAttempt<'_>, index: usize, own: &StepSpec) -> Option<BaseOutcome> {
        match other.attempt.outcome? {
            Outcome::Succeeded => return Some(BaseOutcome::Passed),
            Outcome::Failed | Outcome::TimedOut => {}
            Outcome::Cancelled | Outcome::Skipped | Outcome::Lost => return None,
        }
        // The change may have added or moved steps.
        let specs = self.queries.step_specs(other.id.job);
        let is_same =
            |spec: &StepSpec| spec.action == own.action || !own.name.is_empty() && spec.name == own.name;
        let same = (0..specs.len()).filter(|at| is_same(&specs[*at])).min_by_key(|at| at.abs_diff(index))?;
        let outcome = other.attempt.steps.get(same)?.outcome?;
        // A step that got as far as failing its tests did not have this failure, which may be a compiler's error.
        let has_failed_by_tests = outcome == Outcome::Failed
            && other.attempt.test_summary().is_some_and(|tests| !tests.first_failed.is_empty());
        if outcome == Outcome::Succeeded || has_failed_by_tests {
            Some(BaseOutcome::Passed)
        } else {
            let error = |one: &JobAttempt<'_>| Some(stable_text(&one.attempt.failure_excerpt()?.error));
            let has_same_message = error(other).zip(error(&self.own)).is_none_or(|(base, own)| base == own);
            outcome
                .is_failure()
                .then(|| BaseOutcome::Failed(BaseFailure { has_same_message, ..failure_in(other) }))
        }
    }
}

fn failure_in(other: &JobAttempt<'_>) -> BaseFailure {
    let since = other.run.event.commit.clone();
    BaseFailure { since, commits: 1, may_be_older: true, has_same_message: true, is_like_flake: false }
}

/// Returns the first outcome. If that is a failure, follows it back to the commit where it began.
fn trace_failure(mut newest_first: impl Iterator<Item = BaseOutcome>) -> BaseOutcome {
    let mut first = newest_first.next().unwrap_or(BaseOutcome::Missing(MissingEvidence::BaseRun));
    if let BaseOutcome::Failed(failure) = &mut first {
        for outcome in newest_first {
            failure.may_be_older = outcome != BaseOutcome::Passed;
            let BaseOutcome::Failed(older) = outcome else { break };
            failure.since = older.since;
            failure.commits += 1;
        }
    }
    first
}
