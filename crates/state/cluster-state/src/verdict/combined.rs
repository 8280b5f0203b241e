//! Combines the works of a commit, and the events that it still lacks, into one verdict.

use std::fmt;
use std::sync::Arc;

use domain::planted_bugs::{Rule, is_lifted};
use domain::{
    ALL_WORKFLOWS, CommitExpansion, Coverage, Delivery, EventKind, RepoId, RunResult, SkipCause,
    SkippedWorkflow, StatusResult,
};

use super::run_results::ResultRun;
use super::works::{Work, works_of, worst};
use crate::ClusterState;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommitVerdict {
    /// What the combined status shows: the worst of the gaps, and of the works whose event checks the commit.
    pub result: StatusResult,
    /// The works of all events, sorted by path.
    pub works: Vec<WorkResult>,
    pub gaps: Vec<VerdictGap>,
    /// Whether any event of the commit, or one that follows its runs, is still to be expanded.
    pub has_pending_delivery: bool,
    /// Why [`VerdictGap::Expanding`] lasts, if a git server is down.
    pub server_wait: Option<String>,
}

impl CommitVerdict {
    #[must_use]
    pub fn describe_gap(&self, gap: VerdictGap) -> String {
        match (gap, &self.server_wait) {
            (VerdictGap::Expanding, Some(wait)) => wait.clone(),
            _ => gap.to_string(),
        }
    }
}

/// The result of a workflow for one event and ref.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WorkResult {
    pub path: Arc<str>,
    /// The workflow's name, or its path if it has none.
    pub name: Arc<str>,
    pub event: EventKind,
    pub git_ref: Arc<str>,
    pub result: StatusResult,
    /// The run that decides the result. None if the workflow was skipped and carries nothing.
    pub run: Option<ResultRun>,
    /// Whether one of the work's runs has not ended. The result can be red before that.
    pub is_open: bool,
    /// See [`domain::Event::counts_for_ref`].
    pub counts_for_ref: bool,
    pub skipped: Option<SkipCause>,
    /// The commit of `run`, if a filter has skipped the workflow at this one.
    pub carried_from: Option<Arc<str>>,
}

/// Why a commit may lack runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VerdictGap {
    /// No event that checks the commit is known.
    NoEvent,
    /// A delivery is still to be expanded. No other gap closes by itself.
    Expanding,
    /// The commit has workflows for an event that has not arrived.
    Awaited(EventKind),
    /// The pull request was tested against another base than it has now, or its base is gone.
    NewBase,
    NotBuilt,
    Cancelled,
    GivenUp,
}

impl VerdictGap {
    #[must_use]
    pub fn result(self) -> StatusResult {
        match self {
            Self::NoEvent | Self::Expanding | Self::Awaited(_) | Self::NewBase | Self::NotBuilt => {
                StatusResult::Unfinished
            }
            Self::Cancelled => StatusResult::Cancelled,
            Self::GivenUp => StatusResult::Failed,
        }
    }

    /// Returns the name used in the API. Clients depend on these names.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::NoEvent => "no_event",
            Self::Expanding => "expanding",
            Self::Awaited(_) => "awaited",
            Self::NewBase => "new_base",
            Self::NotBuilt => "not_built",
            Self::Cancelled => "cancelled",
            Self::GivenUp => "given_up",
        }
    }
}

impl fmt::Display for VerdictGap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoEvent => "no push or pull request is known for this commit",
            Self::Expanding => "reading the workflows",
            Self::Awaited(EventKind::PullRequest) => {
                "waiting for a pull request; if there is one, reopen it or push a new commit"
            }
            Self::Awaited(EventKind::Push) => {
                "waiting for the push event; if it was lost, or came from a job or in shadow, push a new commit"
            }
            Self::Awaited(EventKind::MergeGroup) => {
                "waiting for the merge_group event; if it was lost, queue the pull request again"
            }
            Self::Awaited(event) => {
                return write!(
                    f,
                    "waiting for the {} event; if it was lost, push a new commit",
                    event.as_str()
                );
            }
            Self::NewBase => "the base has changed; close and reopen the pull request, or push a new commit",
            Self::NotBuilt => {
                "not built: its message skips CI, or its branch has moved on; push a new commit"
            }
            Self::Cancelled => "an event was cancelled before it started its runs; push a new commit",
            Self::GivenUp => "the workflows could not be read; push a new commit",
        })
    }
}

impl ClusterState {
    /// `commit` is a full id. Cost: O(jobs of the commit's runs + pending deliveries).
    #[must_use]
    pub fn verdict(&self, repo: RepoId, commit: &str) -> CommitVerdict {
        let expansions = self.expansions_of_commit(repo, commit);
        let mut results = self.results_of_commit(repo, commit);
        results.retain(|run| !is_mended_expansion(run, expansions) && !self.is_unapproved_review(run));
        let mut counted = works_of(&results);
        counted.retain(|work| {
            !is_declined_tag(work, expansions, &results)
                && !self.is_replaced_work(repo, work, expansions, &results)
        });
        let mut works = Vec::from_iter(counted.iter().map(|work| self.work_result(work)));
        for expansion in expansions {
            for workflow in &expansion.summary.skipped {
                let is_same = |work: &WorkResult| {
                    work.path == workflow.path
                        && work.event == expansion.event
                        && work.git_ref == expansion.git_ref
                };
                if !works.iter().any(is_same) {
                    works.push(self.skipped_work(repo, expansion, workflow));
                }
            }
        }
        works.sort_by_key(|work| Arc::clone(&work.path));

        let mut gaps = Vec::from_iter(self.is_being_expanded(repo, commit).then_some(VerdictGap::Expanding));
        let current = Vec::from_iter(
            expansions.iter().filter(|one| !self.is_replaced_expansion(repo, one, expansions)),
        );
        let lost_base = self.has_lost_base(repo, commit).then_some(VerdictGap::NewBase);
        for gap in find_gaps(&current, &results).into_iter().chain(lost_base) {
            if !gaps.contains(&gap) {
                gaps.push(gap);
            }
        }
        let mut checks =
            works.iter().filter(|work| work.event.checks_commit()).map(|work| work.result).peekable();
        if gaps.is_empty() && expansions.is_empty() && checks.peek().is_none() {
            gaps.push(VerdictGap::NoEvent);
        }
        let result = checks.chain(gaps.iter().map(|gap| gap.result())).max().unwrap_or(StatusResult::Skipped);
        let has_pending_delivery = self.unexpanded_deliveries_of(repo).any(|one| {
            names_commit(one, commit) || results.iter().any(|run| one.event.cause == Some(run.id))
        });
        let mut unexpanded = self.unexpanded_deliveries_of(repo).filter(|one| names_commit(one, commit));
        let server_wait = unexpanded.find_map(Delivery::server_wait).map(str::to_owned);
        CommitVerdict { result, works, gaps, has_pending_delivery, server_wait }
    }

    /// Returns whether a delivery's runs count for the combined status of their commit.
    #[must_use]
    pub fn is_check_of_commit(&self, delivery: &Delivery) -> bool {
        delivery.event.kind.checks_commit()
            && delivery.only_path.is_empty()
            && !delivery.event.is_trial()
            && !self.shadow_repos.contains(&delivery.repo)
    }

    /// Returns whether the commit has a record, a run, or a delivery that checks it.
    #[must_use]
    pub fn knows_commit(&self, repo: RepoId, commit: &str) -> bool {
        self.commit_record(repo, commit).is_some()
            || self.runs_reporting_on(Some(repo), commit).next().is_some()
            || self.is_being_expanded(repo, commit)
    }

    pub(super) fn is_being_expanded(&self, repo: RepoId, commit: &str) -> bool {
        self.unexpanded_deliveries_of(repo)
            .any(|one| names_commit(one, commit) && self.is_check_of_commit(one))
    }

    fn unexpanded_deliveries_of(&self, repo: RepoId) -> impl Iterator<Item = &Delivery> {
        let all = self.pending_deliveries.iter().filter_map(move |(id, ())| self.deliveries.get(id));
        all.filter(move |one| one.repo == repo && !one.event.is_trial())
    }

    /// A review brings no code to check, so whoever may write one must not be able to block a merge with it.
    fn is_unapproved_review(&self, run: &RunResult) -> bool {
        run.event.is_review() && (run.is_declined || self.unapproved.contains(&run.id))
    }

    fn work_result(&self, work: &Work<'_>) -> WorkResult {
        let deciding = worst(work.standing(None), work.newest);
        WorkResult {
            path: Arc::clone(&work.newest.path),
            name: Arc::clone(&work.newest.name),
            event: work.newest.event,
            git_ref: Arc::clone(&work.newest.git_ref),
            result: deciding.result,
            run: Some(self.run_of_result(deciding.run)),
            is_open: work.runs.iter().any(|run| run.outcome.is_none()),
            counts_for_ref: work.newest.counts_for_ref,
            skipped: None,
            carried_from: None,
        }
    }

    fn skipped_work(
        &self,
        repo: RepoId,
        expansion: &CommitExpansion,
        workflow: &SkippedWorkflow,
    ) -> WorkResult {
        let carries =
            matches!(workflow.cause, SkipCause::Paths | SkipCause::Types) && !is_lifted(Rule::CarriedResults);
        let skipped = WorkResult {
            path: Arc::clone(&workflow.path),
            name: Arc::clone(&workflow.name),
            event: expansion.event,
            git_ref: Arc::clone(&expansion.git_ref),
            result: StatusResult::Skipped,
            run: None,
            is_open: false,
            counts_for_ref: expansion.event == EventKind::Push,
            skipped: Some(workflow.cause),
            carried_from: workflow.carried_from.clone().filter(|_| carries),
        };
        let Some(source) = &skipped.carried_from else { return skipped };
        let mut results = self.results_of_commit(repo, source);
        results.retain(|run| {
            run.path == *workflow.carried_path()
                && run.event == expansion.event
                && run.git_ref == expansion.git_ref
        });
        let carried = works_of(&results).first().map(|work| self.work_result(work));
        match carried {
            Some(WorkResult { result, run, is_open, .. }) => WorkResult { result, run, is_open, ..skipped },
            // An unknown result must not pass.
            None => WorkResult { result: StatusResult::Unfinished, ..skipped },
        }
    }
}

/// Bitbucket abbreviates the commit of a pull request.
fn names_commit(delivery: &Delivery, commit: &str) -> bool {
    let named = delivery.event.status_commit();
    !named.is_empty() && commit.starts_with(named)
}

/// Returns whether the run stands for an expansion that was given up, and has succeeded since. No run could replace it.
fn is_mended_expansion(run: &RunResult, expansions: &[CommitExpansion]) -> bool {
    let mends = |one: &CommitExpansion| {
        one.event == run.event && one.git_ref == run.git_ref && one.summary.coverage == Coverage::Complete
    };
    *run.path == *ALL_WORKFLOWS && expansions.iter().any(mends)
}

/// Returns whether nobody has wanted the runs of a tag, and another push checks the commit.
fn is_declined_tag(work: &Work<'_>, expansions: &[CommitExpansion], results: &[Arc<RunResult>]) -> bool {
    let is_branch_push = |one: &CommitExpansion| {
        one.event == EventKind::Push && one.completed_by.is_some() && one.git_ref.starts_with("refs/heads/")
    };
    let is_of_other_push = |run: &Arc<RunResult>| {
        run.event == EventKind::Push
            && !results.iter().any(|one| one.is_declined && one.git_ref == run.git_ref)
    };
    work.runs.iter().all(|run| run.is_declined)
        && (expansions.iter().any(is_branch_push) || results.iter().any(is_of_other_push))
}

fn find_gaps(expansions: &[&CommitExpansion], results: &[Arc<RunResult>]) -> Vec<VerdictGap> {
    let is_complete =
        |event: EventKind| expansions.iter().any(|one| one.event == event && one.completed_by.is_some());
    // A push that release 0.4 has expanded has left only its runs.
    let has_arrived = |event: EventKind| {
        is_complete(event) || event == EventKind::Push && results.iter().any(|run| run.event == event)
    };
    let is_built =
        [EventKind::Push, EventKind::PullRequest, EventKind::MergeGroup].into_iter().any(has_arrived);
    let is_on_default_branch =
        expansions.iter().any(|one| one.event == EventKind::Push && one.is_of_default_branch);
    let has_tested_base = |request: &CommitExpansion| {
        expansions.iter().any(|one| {
            one.event == request.event && one.git_ref == request.git_ref && one.completed_by.is_some()
        })
    };
    let mut gaps = Vec::new();
    for one in expansions {
        gaps.extend(match one.summary.coverage {
            Coverage::NotBuilt => (!is_built).then_some(VerdictGap::NotBuilt),
            Coverage::Partial if has_tested_base(one) => Some(VerdictGap::NewBase),
            Coverage::Partial => Some(VerdictGap::Awaited(one.event)),
            Coverage::Complete => None,
            Coverage::Cancelled => Some(VerdictGap::Cancelled),
            Coverage::GivenUp => Some(VerdictGap::GivenUp),
        });
        // A commit of the default branch needs no pull request, whichever other branches have it.
        if one.event != EventKind::Push || !is_on_default_branch {
            let missing = one.summary.awaited.iter().copied().filter(|event| !has_arrived(*event));
            gaps.extend(missing.map(VerdictGap::Awaited));
        }
    }
    gaps.retain(|gap| {
        !(matches!(gap, VerdictGap::Awaited(_) | VerdictGap::NewBase) && is_lifted(Rule::AwaitedEvents))
    });
    gaps
}
