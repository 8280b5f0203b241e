//! Finds the reasons to think twice about a deployment.

use std::collections::BTreeSet;

use common::text::{count, shorten};
use domain::{Job, JobForm, JobId, JobState, Outcome, Run, RunId};

use super::changes;
use crate::dto::{CommitChanges, DeploymentRecord, DeploymentWarning, VerdictView};
use crate::query::{Checks, EnvironmentState, RunQueries, awaits_own_result};

/// The most serious comes first. The sets hold the names of workflows.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Warning {
    ChecksFailed(BTreeSet<String>),
    GoesBack { environment: String, removed: u64 },
    Diverges { environment: String, removed: u64 },
    BringsBack { has_newer: bool, commits: u64, reason: String },
    LeftBranch(String),
    PartialDeployment(BTreeSet<String>),
    NoApprover(String),
    HasRejectedCommit { commit: String, why: String },
    OtherEnvironments(BTreeSet<String>),
    StartsFollowers(BTreeSet<String>),
    ArtifactMissing,
    MovingRefs(BTreeSet<String>),
    MovedBranch { branch: String, commit: String },
    VariablesChanged(BTreeSet<String>),
    UntrustedFiles(String),
    Rejected(String),
    ChecksUnfinished(BTreeSet<String>),
    ChecksMissing(String),
    ChangesUnknown(String),
    OtherCommit(String),
    OtherDeployment(String),
    LastFailed(String),
}

impl Warning {
    /// Programs depend on the codes.
    pub(super) fn view(&self) -> DeploymentWarning {
        let list = |names: &BTreeSet<String>| {
            shorten(&Vec::from_iter(names.iter().map(String::as_str)).join(", "), 300)
        };
        let commits = |number: &u64| count(*number as usize, "commit");
        let (code, message) = match self {
            Self::ChecksFailed(names) => {
                ("checks_failed", format!("checks of this commit have failed or were cancelled: {}", list(names)))
            }
            Self::GoesBack { environment, removed } => {
                ("goes_back", format!("this takes {environment} back by {}, to older code", commits(removed)))
            }
            Self::Diverges { environment, removed } => (
                "diverges",
                format!(
                    "this removes {} from {environment}, because the histories have diverged",
                    commits(removed)
                ),
            ),
            Self::BringsBack { commits: number, reason, .. } => {
                let reason = if reason.is_empty() { String::new() } else { format!(": {reason}") };
                let removed = commits(number);
                ("brings_back", format!("this brings back {removed} that a rollback has removed{reason}"))
            }
            Self::LeftBranch(branch) => ("left_branch", format!("this commit is no longer on the branch {branch}")),
            Self::PartialDeployment(names) => (
                "partial_deployment",
                format!("this repeats a deployment in which these jobs did not succeed: {}", list(names)),
            ),
            Self::MovedBranch { branch, commit } => (
                "moving_refs",
                format!("the job checks out the branch {branch}, which is at {commit:.7} now and not at its run's commit"),
            ),
            Self::NoApprover(why) => ("no_approver", why.clone()),
            Self::HasRejectedCommit { commit, why } => {
                ("rejected_commit", format!("this includes commit {commit:.7}, which was rejected here: {why}"))
            }
            Self::OtherEnvironments(names) => (
                "other_environments",
                format!("a rerun also deploys to {}; a rollback does not", list(names)),
            ),
            Self::StartsFollowers(names) => (
                "starts_followers",
                format!("a rerun also starts {}, which may deploy to other environments; a rollback does not", list(names)),
            ),
            Self::ArtifactMissing => ("artifact_missing", "the job downloads an artifact that its run lacks; if that has expired or was deleted, rerun all jobs".to_owned()),
            Self::MovingRefs(names) => (
                "moving_refs",
                format!("a rerun checks out what {} has today; a rollback gets the recorded commit", list(names)),
            ),
            Self::VariablesChanged(names) => (
                "variables_changed",
                format!("a rollback gets today's variables, and these have changed since the deployment: {}", list(names)),
            ),
            Self::UntrustedFiles(why) => {
                ("untrusted_files", format!("the job may get untrusted files: {why}"))
            }
            Self::ChecksUnfinished(names) => {
                ("checks_unfinished", format!("checks of this commit have not finished: {}", list(names)))
            }
            Self::Rejected(workflow) => ("rejected_elsewhere", format!("{workflow} has a rejected deployment of this commit to another environment")),
            Self::ChecksMissing(why) => ("checks_missing", format!("checks may be missing: {why}")),
            Self::ChangesUnknown(why) => {
                ("changes_unknown", format!("cannot compare the commits, so this may go back: {why}"))
            }
            Self::OtherCommit(commit) => (
                "other_commit",
                format!("this run follows a run of commit {commit:.7}, and may deploy that one instead"),
            ),
            Self::OtherDeployment(commit) => {
                ("other_deployment", format!("commit {commit:.7} is already on its way to this environment"))
            }
            Self::LastFailed(commit) => (
                "last_failed",
                format!(
                    "the last deployment, of commit {commit:.7}, did not fully succeed, so the environment may be half changed"
                ),
            ),
        };
        // Newer commits may mend what was rolled back.
        let is_serious = matches!(
            self,
            Self::ChecksFailed(_)
                | Self::GoesBack { .. }
                | Self::Diverges { .. }
                | Self::BringsBack { has_newer: false, .. }
                | Self::LeftBranch(_)
                | Self::PartialDeployment(_)
        );
        DeploymentWarning { code: code.to_owned(), message, is_serious }
    }
}

/// The commit's verdict is pending while the job waits, so this looks at what each workflow still has to do.
pub(super) fn about_checks(queries: &RunQueries, job: JobId, verdict: &VerdictView) -> Vec<Warning> {
    let mut all = Vec::from_iter(verdict.gaps.iter().map(|gap| Warning::ChecksMissing(gap.message.clone())));
    // A rollback is not part of the verdict, but the run that it repeats is.
    let job = queries.run(job.run).and_then(|run| Some(run.rollback.as_ref()?.to)).unwrap_or(job);
    let mut failed = BTreeSet::new();
    let mut unfinished = BTreeSet::new();
    let mut has_passed_check = false;
    for workflow in verdict.workflows.iter().chain(&verdict.followers) {
        let run = workflow.run.as_ref().and_then(|run| run.id.parse::<RunId>().ok());
        // While a rerun is open, the followers of its earlier attempt follow no run of the verdict.
        let has_followed = run
            .and_then(|id| queries.run(id))
            .is_some_and(|run| run.event.cause.is_some() && queries.root_commit(run) == verdict.commit);
        // Nothing says any more what a deleted follower has followed.
        let may_have_followed =
            workflow.event == "workflow_run" && run.is_some_and(|id| queries.run(id).is_none());
        let is_check = may_have_followed
            || workflow.counts
            || workflow.follows.is_some()
            || has_followed
            || run == Some(job.run);
        if !is_check {
            continue;
        }
        let is_red = workflow.state == "failure" || run.is_some_and(|run| queries.is_failing(run));
        let is_red = is_red && !run.is_some_and(|run| has_failed_only_in_environment(queries, run, job));
        let checks = run.filter(|_| is_red).and_then(|run| queries.checks_of_rejected_run(run));
        let is_rejected = checks.is_some_and(|checks| checks != Checks::Hidden);
        all.extend(is_rejected.then(|| Warning::Rejected(workflow.name.clone())));
        // A rerun that waits for its approval has not repeated such a check yet.
        let has_failed_later = run.is_some_and(|run| queries.has_unmended_later_check(run));
        if is_red && !is_rejected || has_failed_later {
            failed.insert(workflow.name.clone());
        } else if (workflow.open || workflow.state == "pending")
            && run.is_none_or(|run| has_unfinished_check(queries, run, job))
        {
            unfinished.insert(workflow.name.clone());
        } else if workflow.result == "unserved" || run.is_some_and(|run| queries.count_unserved_jobs(run) > 0)
        {
            all.push(Warning::ChecksMissing(format!(
                "{} has skipped jobs, because no node has their labels",
                workflow.name
            )));
        }
        has_passed_check |= match run.filter(|run| queries.run(*run).is_some()) {
            Some(run) => has_passed_other_job(queries, run),
            None => workflow.result == "succeeded",
        };
    }
    unfinished.extend(verdict.pending_delivery.then(|| "an event may still start workflows".to_owned()));
    all.extend((!failed.is_empty()).then_some(Warning::ChecksFailed(failed)));
    all.extend((!unfinished.is_empty()).then_some(Warning::ChecksUnfinished(unfinished)));
    if all.is_empty() && !has_passed_check {
        all.push(Warning::ChecksMissing("no job has built or tested this commit".to_owned()));
    }
    all
}

/// Returns whether only a run's deployments to the environment of `reviewed` went wrong, which says nothing about the code.
fn has_failed_only_in_environment(queries: &RunQueries, run: RunId, reviewed: JobId) -> bool {
    let environment = queries.job(reviewed).map(|job| &job.environment);
    let has_members = |id| queries.group_members(id).next().is_some();
    let went_wrong = |job: &Job| !matches!(job.result(), None | Some(Outcome::Succeeded | Outcome::Skipped));
    let mut failed = queries.jobs_of(run).filter(|(id, job)| went_wrong(job) && !has_members(*id)).peekable();
    failed.peek().is_some()
        && failed.all(|(id, job)| queries.is_deploying_job(id) && Some(&job.environment) == environment)
}

/// Jobs that wait only for `reviewed` are no checks of it. Those behind another deployment may be.
fn has_unfinished_check(queries: &RunQueries, run: RunId, reviewed: JobId) -> bool {
    let open = queries.jobs_of(run).filter(|(id, job)| *id != reviewed && awaits_own_result(job));
    let (waiting, ready): (Vec<_>, Vec<_>) =
        open.partition(|(_, job)| matches!(job.state, JobState::Waiting(_)));
    let is_check = |(id, _): &(JobId, &Job)| !queries.is_deploying_job(*id);
    !ready.is_empty() && ready.iter().chain(&waiting).any(is_check)
}

/// A deployment is no check.
fn has_passed_other_job(queries: &RunQueries, run: RunId) -> bool {
    queries.jobs_of(run).any(|(id, job)| {
        job.form == JobForm::Job && job.outcome() == Some(Outcome::Succeeded) && !queries.is_deploying_job(id)
    })
}

pub(super) fn about_changes(
    environment: &str,
    changes: &Result<CommitChanges, changes::Error>,
) -> Option<Warning> {
    let environment = environment.to_owned();
    match changes.as_ref().map(|changes| (changes.added.total, changes.removed.total)) {
        Ok((_, 0)) => None,
        Ok((0, removed)) => Some(Warning::GoesBack { environment, removed }),
        Ok((_, removed)) => Some(Warning::Diverges { environment, removed }),
        Err(error) => Some(Warning::ChangesUnknown(error.to_string())),
    }
}

/// Warns if a rollback repeats a run that has reached only a part of its environment.
pub(super) fn about_repeated_run(queries: &RunQueries, run: RunId, environment: &str) -> Option<Warning> {
    let jobs = queries.unsuccessful_deployments(run, environment);
    let names = BTreeSet::from_iter(jobs.into_iter().map(|id| queries.full_job_name(id)));
    (!names.is_empty()).then_some(Warning::PartialDeployment(names))
}

/// Warns of the refs that a rerun would look up again, or else of a branch that is not at the run's commit.
pub(super) fn about_refs(queries: &RunQueries, job: JobId, planned: &DeploymentRecord) -> Option<Warning> {
    let refs = queries.checked_out_refs(job);
    if !refs.is_empty() {
        return Some(Warning::MovingRefs(refs));
    }

    let moved = planned.checkouts.first()?;
    let branch = moved.git_ref.trim_start_matches("refs/heads/").to_owned();
    Some(Warning::MovedBranch { branch, commit: moved.commit.clone() })
}

/// Warns of files, runs and deployments that may change the result.
pub(super) fn about_others(
    queries: &RunQueries,
    job: JobId,
    run: &Run,
    environment: &EnvironmentState,
) -> Vec<Warning> {
    let mut all = Vec::from_iter(queries.review_warnings(job.run).into_iter().map(Warning::UntrustedFiles));
    all.extend(queries.lacks_artifact(job).then_some(Warning::ArtifactMissing));
    let root = queries.root_commit(run);
    all.extend((root != run.event.commit).then(|| Warning::OtherCommit(root.to_owned())));
    let mut under_way = environment
        .open
        .iter()
        .filter(|one| one.status != JobState::Held.as_str() || one.approved_by.is_some());
    all.extend(
        under_way
            .find(|one| one.job.parse::<JobId>().is_ok_and(|other| other.run != job.run))
            .map(|one| Warning::OtherDeployment(one.commit.clone())),
    );
    all.extend(environment.broken.iter().map(|one| Warning::LastFailed(one.commit.clone())));
    all
}
