//! Whether a failure comes from the change, the base branch, a flaky test or the machine.

use common::text::count;
use diagnosis::{BaseOutcome, FailureEvidence, FailureKind, MissingEvidence};
use domain::Flake;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const KINDS: [&str; 5] = ["new", "base", "flaky", "machine", "unknown"];

/// Where a failure comes from. It can change when later runs add evidence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FailureKindView {
    /// The kind: `new` in this change, also failing on the `base`, known to be `flaky`, the fault of the `machine`, or
    /// `unknown`.
    #[schemars(extend("enum" = KINDS))]
    pub name: String,
    /// The kind and its evidence, for people.
    pub description: String,
    /// The commit that the change was merged with or branched from; null if that is unknown. If a filter has skipped the
    /// workflow there, the last commit before it that ran the workflow.
    pub base_commit: Option<String>,
    /// The commit since which the base branch has failed in the same test or step; null unless `base_commit` fails there.
    pub failing_since: Option<String>,
    /// True if the base branch may have failed for longer.
    pub may_be_older: bool,
    /// True if `base_commit` fails in the same test or step, but with another message.
    pub has_other_message: bool,
    /// Number of recent commits on which the test both passed and failed with this message.
    pub flaky_commits: u32,
    /// What an `unknown` failure lacks: `base_commit`, `base_run`, `base_result`, `stored_results`, `removed_run`,
    /// `failed_step`, `checkout`, `another_attempt` or `changed_code`. Null for the other kinds.
    pub missing: Option<String>,
}

impl FailureKindView {
    /// `branch` is the name of the base branch.
    #[must_use]
    pub fn from_evidence(evidence: &FailureEvidence, branch: &str, base_commit: Option<&str>) -> Self {
        let base = format!("{branch} at {}", abbreviate(base_commit.unwrap_or_default()));
        let failure = if let BaseOutcome::Failed(failure) = &evidence.base { Some(failure) } else { None };
        let mut missing = None;
        let (name, mut description) = match evidence.kind() {
            FailureKind::New if evidence.base == BaseOutcome::NoWorkflow => {
                ("new", "new: this change has added the workflow".to_owned())
            }
            FailureKind::New => ("new", format!("new: it did not fail on {base}")),
            FailureKind::AlsoOnBase => {
                let details = failure.map(|failure| {
                    let at_least = if failure.may_be_older { "at least " } else { "" };
                    let but = if failure.has_same_message { "" } else { ", but with another message" };
                    format!(", {at_least}since {}{but}", abbreviate(&failure.since))
                });
                ("base", format!("also fails on {branch}{}", details.unwrap_or_default()))
            }
            FailureKind::Flaky => ("flaky", describe_flakes(evidence)),
            FailureKind::Machine => {
                ("machine", "the machine's fault: its node could not finish the job".to_owned())
            }
            FailureKind::Unknown(lack) => {
                let (code, why) = describe_missing(lack, &base);
                missing = Some(code.to_owned());
                ("unknown", format!("origin unknown: {why}"))
            }
        };
        if evidence.has_any_flakes && evidence.flaky_commits == 0 && !evidence.has_passed_on_same_code {
            description += "; it has been flaky, but with another message or in another job";
        }
        if name == "flaky" && evidence.points_to_change == Some(true) {
            description += "; it points to a changed file, so the change may have brought a race";
        } else if name == "flaky" && evidence.failures_on_same_code > 1 && !evidence.has_passed_on_same_code {
            description += "; it failed twice on this commit, and a third failure would count as broken";
        }
        Self {
            name: name.to_owned(),
            description,
            base_commit: base_commit.map(str::to_owned),
            failing_since: failure.map(|failure| failure.since.clone()),
            may_be_older: failure.is_some_and(|failure| failure.may_be_older),
            has_other_message: failure.is_some_and(|failure| !failure.has_same_message),
            flaky_commits: evidence.flaky_commits as u32,
            missing,
        }
    }

    /// Returns the kind of a lost attempt. It needs no log, which may be gone with the node.
    #[must_use]
    pub fn for_lost_attempt() -> Self {
        let nothing = FailureEvidence::from_base(BaseOutcome::Missing(MissingEvidence::BaseCommit));
        Self::from_evidence(&FailureEvidence { is_lost: true, ..nothing }, "", None)
    }

    /// Returns the kind of a job that has failed without an attempt, as after an error in an expression.
    #[must_use]
    pub fn for_unstarted_job() -> Self {
        let nothing = FailureEvidence::from_base(BaseOutcome::Missing(MissingEvidence::FailedStep));
        Self::from_evidence(&nothing, "", None)
    }
}

fn abbreviate(commit: &str) -> &str {
    commit.get(..7).unwrap_or(commit)
}

fn describe_flakes(evidence: &FailureEvidence) -> String {
    let commits = count(evidence.flaky_commits, "commit");
    let only = if evidence.is_flaky_only_in_change { ", but only on this branch" } else { "" };
    let how_often = format!("it both passed and failed on {commits} in the last {} days{only}", Flake::DAYS);
    match (evidence.has_passed_on_same_code, evidence.flaky_commits) {
        (true, 0 | 1) => "flaky: it has also passed on this commit".to_owned(),
        (true, _) => format!("flaky: it has also passed on this commit; {how_often}"),
        (false, _) => format!("flaky: {how_often}"),
    }
}

/// Returns the name in the API, and the words for people.
fn describe_missing(missing: MissingEvidence, base: &str) -> (&'static str, String) {
    match missing {
        MissingEvidence::BaseCommit => ("base_commit", "there is no base commit to compare with".to_owned()),
        MissingEvidence::BaseRun => ("base_run", format!("this job has no finished run on {base}")),
        MissingEvidence::BaseResult => ("base_result", format!("the run on {base} has no result for it")),
        MissingEvidence::StoredResults => {
            ("stored_results", format!("cannot read the test results of {base}"))
        }
        MissingEvidence::RemovedRun => {
            ("removed_run", format!("the workflow failed on {base}, but that run is gone"))
        }
        MissingEvidence::FailedStep => {
            ("failed_step", "no step has failed, so there is nothing to compare".to_owned())
        }
        MissingEvidence::Checkout => {
            ("checkout", "a checkout is not compared with the base; see its error for the cause".to_owned())
        }
        MissingEvidence::ChangedCode => {
            ("changed_code", "the test is flaky, but its name or output points to a changed file".to_owned())
        }
        MissingEvidence::AnotherAttempt => (
            "another_attempt",
            "the test is flaky, but failed twice on this commit and may be broken".to_owned(),
        ),
    }
}
