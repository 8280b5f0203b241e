//! Keeps the records of commits, and bounds their number and size.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use domain::planted_bugs::{Rule, is_lifted};
use domain::{
    Capability, CommitExpansion, CommitNotice, CommitRecord, Coverage, Event, EventKind, ExpansionSummary,
    LogIndex, Outcome, RepoId, RunId, RunResult, StatusKey,
};

use super::works::works_of;
use crate::ClusterState;
use crate::ownership::owned_records;

/// Beyond the commits that its refs need, a repository keeps this many of the newest.
pub const RECENT_COMMITS: usize = 50;
/// It also keeps this many older commits that had a failure.
pub const FAILED_COMMITS: usize = 200;
/// A record has more results only if they all stand for its combined status.
const RESULTS_PER_COMMIT: usize = 100;

impl ClusterState {
    pub(super) fn commit_record(&self, repo: RepoId, commit: &str) -> Option<&CommitRecord> {
        self.commits.get(&(repo, Arc::from(commit))).map(|record| &**record)
    }

    pub(super) fn expansions_of_commit(&self, repo: RepoId, commit: &str) -> &[CommitExpansion] {
        self.commit_record(repo, commit).map_or(&[][..], |record| record.expansions.as_slice())
    }

    pub(super) fn commit_records(&self, repo: RepoId) -> impl Iterator<Item = (&Arc<str>, &CommitRecord)> {
        owned_records(&self.commits, repo).map(|((_, commit), record)| (commit, &**record))
    }

    pub fn commit_notices(&self, repo: RepoId) -> impl Iterator<Item = (&StatusKey, &CommitNotice)> {
        owned_records(&self.commit_outbox, repo)
    }

    /// Returns the commits that carry a result of this one. Cost: O(records of the repository).
    #[must_use]
    pub fn commits_carrying(&self, repo: RepoId, source: &str) -> Vec<Arc<str>> {
        let all = self.commit_records(repo);
        let carriers = all.filter(|(_, record)| record.carried_commits().any(|commit| **commit == *source));
        carriers.map(|(commit, _)| Arc::clone(commit)).collect()
    }

    /// Returns the refs for which the commit's record has an event or a run.
    #[must_use]
    pub fn recorded_refs(&self, repo: RepoId, commit: &str) -> Vec<&str> {
        let Some(record) = self.commit_record(repo, commit) else { return Vec::new() };
        let of_events = record.expansions.iter().map(|one| (one.event, &*one.git_ref));
        let all = of_events.chain(record.results.iter().map(|run| (run.event, &*run.git_ref)));
        // Such an event has the default branch's ref, but reports on the head of a pull request.
        all.filter(|(event, _)| !event.builds_default_branch()).map(|(_, git_ref)| git_ref).collect()
    }

    /// Stores the results of runs that are about to leave the state. `segment` is where they are archived.
    pub fn remember_results(&mut self, runs: impl IntoIterator<Item = RunId>, segment: Option<LogIndex>) {
        if !self.release.has(Capability::Verdicts) || is_lifted(Rule::LastingResults) {
            return;
        }
        let mut by_commit = BTreeMap::<(RepoId, Arc<str>), Vec<Arc<RunResult>>>::new();
        for id in BTreeSet::from_iter(runs) {
            if let Some(((repo, commit), result)) = self.reported_commit(id).zip(self.run_result(id)) {
                by_commit
                    .entry((repo, commit.into()))
                    .or_default()
                    .push(Arc::new(RunResult { segment, ..result }));
            }
        }
        let repos = BTreeSet::from_iter(by_commit.keys().map(|(repo, _)| *repo));
        for ((repo, commit), results) in by_commit {
            self.change_commit_record(repo, &commit, |record| {
                record.results.extend(results);
                trim_results(&mut record.results);
            });
        }
        for repo in repos {
            self.forget_old_commits(repo);
        }
    }

    /// Drops the stored result of a run that is back in the state.
    pub fn forget_stored_result(&mut self, id: RunId) {
        let Some((repo, commit)) = self.reported_commit(id) else { return };
        let commit = commit.to_owned();
        self.change_commit_record(repo, &commit, |record| record.results.retain(|result| result.id != id));
    }

    /// Records how a delivery that checks a commit has ended in the entry `index`.
    pub fn record_expansion(
        &mut self,
        repo: RepoId,
        event: &Event,
        summary: ExpansionSummary,
        index: LogIndex,
    ) {
        let new = CommitExpansion {
            event: event.kind,
            git_ref: event.git_ref.as_str().into(),
            base_ref: event.base_ref.as_str().into(),
            is_of_default_branch: event.is_of_default_branch(),
            ended_by: index,
            completed_by: (summary.coverage == Coverage::Complete).then_some(index),
            summary,
        };
        // Only a reopening settles the base. A push and a change of the base often come together, in either order.
        let settles_base =
            new.completed_by.is_some() && event.ref_move.as_ref().is_some_and(|facts| facts.is_reopening);
        let is_new_commit = self.commit_record(repo, event.status_commit()).is_none();
        self.change_commit_record(repo, event.status_commit(), |record| {
            if settles_base {
                record.expansions.retain(|one| {
                    one.summary.coverage == Coverage::Complete
                        || one.base_ref == new.base_ref
                        || !is_of_same_ref(one, &new)
                });
            }
            add_expansion(record, new);
        });
        if is_new_commit {
            self.forget_old_commits(repo);
        }
    }

    fn change_commit_record(&mut self, repo: RepoId, commit: &str, change: impl FnOnce(&mut CommitRecord)) {
        let mut record = self.commit_record(repo, commit).cloned().unwrap_or_default();
        change(&mut record);
        let key = (repo, Arc::from(commit));
        if record == CommitRecord::default() {
            self.commits.remove(&key);
        } else {
            record.expansions.shrink_to_fit();
            record.results.shrink_to_fit();
            self.commits.insert(key, Arc::new(record));
        }
    }

    /// Cost: O(records and refs of the repository). Both are bounded, however long its history is.
    fn forget_old_commits(&mut self, repo: RepoId) {
        if self.commit_records(repo).nth(RECENT_COMMITS).is_none() {
            return;
        }
        let mut kept = self.needed_commits(repo);
        let all = || self.commit_records(repo).map(|(commit, record)| (&**commit, record));
        let mut others = Vec::from_iter(all().filter(|(commit, _)| !kept.contains(commit)));
        others.sort_by_cached_key(|(_, record)| {
            let last_event = record.expansions.iter().map(|one| one.ended_by).max();
            Reverse((last_event, record.results.iter().map(|run| run.number).max()))
        });
        let failed = others.iter().skip(RECENT_COMMITS).filter(|(_, record)| has_failure(record));
        kept.extend(
            others.iter().take(RECENT_COMMITS).chain(failed.take(FAILED_COMMITS)).map(|(commit, _)| *commit),
        );
        let carriers =
            Vec::from_iter(all().filter(|(commit, _)| kept.contains(commit)).map(|(_, record)| record));
        kept.extend(carriers.into_iter().flat_map(CommitRecord::carried_commits).map(|commit| &**commit));
        let old = Vec::from_iter(
            all().filter(|(commit, _)| !kept.contains(commit)).map(|(commit, _)| Arc::<str>::from(commit)),
        );
        for commit in old {
            self.commits.remove(&(repo, commit));
        }
    }

    /// Returns the commits that can be merged, that have a status to send, or from which a next push would carry results.
    fn needed_commits(&self, repo: RepoId) -> BTreeSet<&str> {
        let mut needed = BTreeSet::from_iter(self.live_heads(repo));
        needed.extend(self.commit_notices(repo).map(|((_, commit, _), _)| &**commit));
        let mut last_built = BTreeMap::<&str, (Option<LogIndex>, &str)>::new();
        for (commit, record) in self.commit_records(repo) {
            for push in record.built_pushes().filter(|push| push.git_ref.starts_with("refs/heads/")) {
                let last = last_built.entry(&*push.git_ref).or_default();
                *last = (*last).max((push.completed_by, &**commit));
            }
        }
        let of_live_refs =
            last_built.into_iter().filter(|(git_ref, _)| self.head_of(repo, git_ref).is_some());
        needed.extend(of_live_refs.map(|(_, (_, commit))| commit));
        needed
    }
}

/// The ref of a `pull_request_target` tells nothing apart: it is the default branch, or empty before the expansion.
fn is_of_same_ref(known: &CommitExpansion, new: &CommitExpansion) -> bool {
    known.event == EventKind::PullRequestTarget || known.git_ref == new.git_ref
}

fn add_expansion(record: &mut CommitRecord, new: CommitExpansion) {
    let same = record
        .expansions
        .iter_mut()
        .find(|one| one.event == new.event && is_of_same_ref(one, &new) && one.base_ref == new.base_ref);
    let Some(known) = same else { return record.expansions.push(new) };
    known.ended_by = new.ended_by;
    known.is_of_default_branch |= new.is_of_default_branch;
    known.summary.coverage = known.summary.coverage.followed_by(new.summary.coverage);
    known.summary.awaited.retain(|event| !new.summary.awaited.contains(event));
    known.summary.awaited.extend(new.summary.awaited);
    if new.completed_by.is_some() {
        known.completed_by = new.completed_by;
        known.git_ref = new.git_ref;
        let old = std::mem::replace(&mut known.summary.skipped, new.summary.skipped);
        // Pushing the same commit again must not drop what it carries.
        for workflow in known.summary.skipped.iter_mut().filter(|workflow| workflow.carried_from.is_none()) {
            if let Some(earlier) = old.iter().find(|one| one.path == workflow.path) {
                workflow.carried_from.clone_from(&earlier.carried_from);
                workflow.renamed_from.clone_from(&earlier.renamed_from);
            }
        }
    }
}

fn has_failure(record: &CommitRecord) -> bool {
    record.results.iter().any(|run| !has_passed(run))
        || record
            .expansions
            .iter()
            .any(|one| matches!(one.summary.coverage, Coverage::Cancelled | Coverage::GivenUp))
}

fn has_passed(run: &RunResult) -> bool {
    matches!(run.outcome, Some(Outcome::Succeeded | Outcome::Skipped))
}

/// Schedules and dispatches can run on one commit for years. Drops replaced results first, then successes, oldest first.
fn trim_results(results: &mut Vec<Arc<RunResult>>) {
    let excess = results.len().saturating_sub(RESULTS_PER_COMMIT);
    if excess == 0 {
        return;
    }
    let standing = BTreeSet::from_iter(
        works_of(results).iter().flat_map(|work| work.standing(None)).map(|one| one.run.id),
    );
    let mut spare = Vec::from_iter(
        results.iter().filter(|run| !(standing.contains(&run.id) && run.event.checks_commit())),
    );
    spare.sort_by_key(|run| (standing.contains(&run.id).then(|| !has_passed(run)), run.number));
    let dropped = BTreeSet::from_iter(spare.into_iter().take(excess).map(|run| run.id));
    results.retain(|run| !dropped.contains(&run.id));
}
