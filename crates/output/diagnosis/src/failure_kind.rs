//! Answers "is this failure mine?" from the evidence about a failed test or job (docs/adr/0087).

/// A flaky test can fail twice in a row by chance. After this many failures without a pass, it counts as broken.
const FAILURES_OF_BROKEN_TEST: usize = 3;
/// A test must have been flaky on this many commits before chance may explain two failures in a row.
const COMMITS_OF_FREQUENT_FLAKE: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailureKind {
    New,
    AlsoOnBase,
    Flaky,
    Machine,
    Unknown(MissingEvidence),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MissingEvidence {
    /// The commit that the change builds on.
    BaseCommit,
    /// A finished run of the same job on that commit.
    BaseRun,
    /// A result for this test or step in that run.
    BaseResult,
    /// The stored results of that run, which were deleted or are out of reach.
    StoredResults,
    /// That run itself. It has failed, and was deleted or has expired.
    RemovedRun,
    /// A step to compare. Without one, the cause may be the workflow file or a service such as a registry.
    FailedStep,
    /// The code to test. A checkout can fail because of the forge, so its success on the base proves nothing.
    Checkout,
    /// One more attempt, to tell a flaky test from a broken one.
    AnotherAttempt,
    /// A way to tell a known flake from a fault in the changed file to which the failure points.
    ChangedCode,
}

/// How the same test or step ended on a commit of the base branch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BaseOutcome {
    Passed,
    Failed(BaseFailure),
    /// The change has added the workflow's file.
    NoWorkflow,
    Missing(MissingEvidence),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BaseFailure {
    /// The first of the commits in a row on which it failed.
    pub since: String,
    /// The number of those commits.
    pub commits: usize,
    /// Whether the result before them is unknown.
    pub may_be_older: bool,
    pub has_same_message: bool,
    /// Whether the message on the base is that of a known flake.
    pub is_like_flake: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailureEvidence {
    /// Whether the attempt has ended because of its node.
    pub is_lost: bool,
    pub has_passed_on_same_code: bool,
    /// The attempts on the same code that failed in this way, including this one.
    pub failures_on_same_code: usize,
    /// The recent commits on which the test was flaky, in the same job and with the same message.
    pub flaky_commits: usize,
    /// Whether all of those are on the change's own branch.
    pub is_flaky_only_in_change: bool,
    /// Whether it was flaky lately in any job and with any message.
    pub has_any_flakes: bool,
    /// Whether the failure points to a file that the change has touched. None if the changed files are unknown.
    pub points_to_change: Option<bool>,
    pub base: BaseOutcome,
}

impl FailureEvidence {
    /// Returns the evidence of a failure of which only this is known.
    #[must_use]
    pub fn from_base(base: BaseOutcome) -> Self {
        Self {
            is_lost: false,
            has_passed_on_same_code: false,
            failures_on_same_code: 1,
            flaky_commits: 0,
            is_flaky_only_in_change: false,
            has_any_flakes: false,
            points_to_change: None,
            base,
        }
    }

    #[must_use]
    pub fn kind(&self) -> FailureKind {
        let is_repeated = self.failures_on_same_code > 1;
        let points_to_change = self.points_to_change == Some(true);
        let is_broken =
            self.failures_on_same_code >= FAILURES_OF_BROKEN_TEST || (is_repeated && points_to_change);
        let may_be_flake = self.flaky_commits > 0 && !is_broken;
        let may_repeat_by_chance = self.points_to_change == Some(false)
            && self.flaky_commits >= COMMITS_OF_FREQUENT_FLAKE
            && !self.is_flaky_only_in_change;
        match &self.base {
            _ if self.is_lost => FailureKind::Machine,
            _ if self.has_passed_on_same_code => FailureKind::Flaky,
            // A flaky test can break, too.
            BaseOutcome::Failed(base) if base.has_same_message && (base.commits > 1 || is_repeated) => {
                FailureKind::AlsoOnBase
            }
            _ if may_be_flake && points_to_change => FailureKind::Unknown(MissingEvidence::ChangedCode),
            _ if may_be_flake && is_repeated && !may_repeat_by_chance => {
                FailureKind::Unknown(MissingEvidence::AnotherAttempt)
            }
            _ if may_be_flake => FailureKind::Flaky,
            // A flake on the base does not excuse another failure of the same test.
            BaseOutcome::Failed(base) if base.is_like_flake && !base.has_same_message => {
                FailureKind::Unknown(MissingEvidence::BaseResult)
            }
            BaseOutcome::Failed(_) => FailureKind::AlsoOnBase,
            BaseOutcome::Passed | BaseOutcome::NoWorkflow => FailureKind::New,
            BaseOutcome::Missing(missing) => FailureKind::Unknown(*missing),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::BaseOutcome::{Missing, Passed};
    use super::FailureKind::{AlsoOnBase, Flaky, Machine, New, Unknown};
    use super::MissingEvidence::{AnotherAttempt, BaseResult, BaseRun, ChangedCode};
    use super::*;

    fn failed(commits: usize, has_same_message: bool, is_like_flake: bool) -> BaseOutcome {
        let since = "c".to_owned();
        BaseOutcome::Failed(BaseFailure {
            since,
            commits,
            may_be_older: false,
            has_same_message,
            is_like_flake,
        })
    }

    #[test]
    fn only_a_frequent_flake_away_from_the_change_may_fail_twice() {
        for (points_to_change, flaky_commits, failures_on_same_code, expected) in [
            (Some(false), 3, 2, Flaky),
            (Some(false), 2, 2, Unknown(AnotherAttempt)),
            (None, 3, 2, Unknown(AnotherAttempt)),
            (Some(false), 3, 3, New),
            (Some(true), 3, 1, Unknown(ChangedCode)),
            (Some(true), 3, 2, New),
            (Some(true), 0, 1, New),
        ] {
            let evidence = FailureEvidence {
                failures_on_same_code,
                flaky_commits,
                points_to_change,
                ..FailureEvidence::from_base(Passed)
            };
            assert_eq!(evidence.kind(), expected, "{evidence:?}");
            assert_ne!(FailureEvidence { is_flaky_only_in_change: true, ..evidence }.kind(), Flaky);
        }
    }

    #[test]
    fn kind_follows_from_the_base_the_flakes_and_the_repetitions() {
        for (base, flaky_commits, failures_on_same_code, expected) in [
            (Passed, 0, 1, New),
            (Passed, 1, 1, Flaky),
            (Passed, 1, 2, Unknown(AnotherAttempt)),
            (Passed, 1, 3, New),
            (Missing(BaseRun), 0, 1, Unknown(BaseRun)),
            (Missing(BaseRun), 1, 1, Flaky),
            (failed(1, true, false), 0, 1, AlsoOnBase),
            (failed(1, false, false), 0, 1, AlsoOnBase),
            (failed(1, true, true), 1, 1, Flaky),
            (failed(1, true, true), 1, 2, AlsoOnBase),
            (failed(2, true, true), 1, 1, AlsoOnBase),
            (failed(1, false, true), 0, 1, Unknown(BaseResult)),
        ] {
            let evidence =
                FailureEvidence { flaky_commits, failures_on_same_code, ..FailureEvidence::from_base(base) };
            assert_eq!(evidence.kind(), expected, "{evidence:?}");
            assert_eq!(FailureEvidence { is_lost: true, ..evidence.clone() }.kind(), Machine);
            assert_eq!(FailureEvidence { has_passed_on_same_code: true, ..evidence }.kind(), Flaky);
        }
    }
}
