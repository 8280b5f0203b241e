//! Compares what was built with how the refs have really moved.

use std::collections::{BTreeMap, BTreeSet};

use super::{CommitId, Fault, GoodCase, Model, Stage, Work};

#[derive(Debug, Default)]
pub struct Builds {
    /// The commits for which the workflows of each ref were read, in that order.
    built: BTreeMap<String, Vec<CommitId>>,
    /// The earliest move that the last build of each ref can stand for.
    reached: BTreeMap<String, usize>,
    /// The commit of each branch for which its filter was last asked.
    last_filtered: BTreeMap<String, CommitId>,
    /// The first move since the repository was last switched on.
    first_watched: usize,
    /// The work that a filter has skipped.
    pub skipped: Vec<Skip>,
    /// Heads that need no build: a person has cancelled it, or the repository was off.
    pub excused: BTreeSet<(String, CommitId)>,
    /// Commits with a delivery that was cancelled or dropped.
    pub abandoned: BTreeSet<CommitId>,
    /// Commits with a delivery that was waiting when the shadow began.
    pub overshadowed: BTreeSet<CommitId>,
    /// The moves that have got real runs.
    pub tested: BTreeSet<(CommitId, String)>,
    /// The moves that have reopened a pull request, and whose webhook has arrived. It looks like a further reopening if a
    /// list has found the move first, and the pull request has seemed closed since.
    pub reopenings: BTreeSet<usize>,
    /// Refs that one list has left out.
    pub returned: BTreeSet<String>,
    /// The tags that came with many others, and whether a person has let each of them start.
    pub many_tags: BTreeMap<String, bool>,
}

#[derive(Debug)]
pub struct Skip {
    pub work: Work,
    pub commit: CommitId,
    /// The commit of the same ref for which the filter was asked before.
    pub after: CommitId,
}

impl Model {
    /// Notes that the workflows were read for a move.
    pub fn build(&mut self, git_ref: &str, commit: CommitId) {
        let moves = self.repository.moves_to(git_ref, commit);
        let reopenings = moves.iter().filter(|at| self.builds.reopenings.contains(at)).count();
        let built = self.builds.built.entry(git_ref.to_owned()).or_default();
        built.push(commit);
        let what = format!("{git_ref} at {commit:?}");
        if built.iter().filter(|one| **one == commit).count() > moves.len() + reopenings {
            let mut own = self
                .runs
                .values()
                .filter(|run| run.start.commit == Some(commit) && run.start.work.git_ref == git_ref);
            let fault = if self.builds.returned.contains(git_ref) {
                Fault::ReturningRefBuilt
            } else if own.any(|run| run.stage >= Stage::Removed) {
                Fault::BuiltAgainAfterDeletion
            } else {
                Fault::BuiltTwice
            };
            return self.report(fault, what);
        }
        match moves.into_iter().find(|at| Some(at) >= self.builds.reached.get(git_ref)) {
            Some(at) => _ = self.builds.reached.insert(git_ref.to_owned(), at),
            None if self.is_order_unknown(git_ref, commit) => {}
            None => self.report(Fault::BuiltOutOfOrder, what),
        }
    }

    /// Returns whether git cannot show that the ref's last build is newer than `commit` (docs/adr/0064).
    fn is_order_unknown(&self, git_ref: &str, commit: CommitId) -> bool {
        let repository = &self.repository;
        let Some(head) = repository.head(git_ref) else { return true };
        let last = self.builds.reached.get(git_ref).and_then(|at| repository.moves[*at].to);
        last.is_some_and(|last| !repository.contains(last, commit) && !repository.contains(head, last))
    }

    /// Notes what the filter of a push has answered.
    pub fn filter(&mut self, work: Work, commit: CommitId, matches: bool) {
        let last = self.builds.last_filtered.insert(work.git_ref.clone(), commit);
        let Some(after) = last.filter(|last| !matches && self.is_one_line(&work.git_ref, *last, commit))
        else {
            return;
        };
        if self.repository.has_same_source(after, commit) {
            self.seen.insert(GoodCase::FilterSkips);
            let is_recorded = !self.settings.is_in_shadow;
            self.builds.skipped.extend(is_recorded.then_some(Skip { work, commit, after }));
        } else {
            self.report(Fault::ChangeEscapedFilter, format!("{} from {after:?} to {commit:?}", work.git_ref));
        }
    }

    /// Returns false if the branch was deleted between two of its heads, or the repository was off.
    fn is_one_line(&self, git_ref: &str, from: CommitId, to: CommitId) -> bool {
        let first = self.repository.moves_to(git_ref, from).first().copied().unwrap_or(0);
        let last = self.repository.moves_to(git_ref, to).pop().unwrap_or(0);
        let mut between = self.repository.moves.iter().take(last).skip(first);
        first >= self.builds.first_watched && !between.any(|one| one.git_ref == git_ref && one.to.is_none())
    }

    /// A repository that was just registered or switched on builds only what comes next.
    pub fn begin_at_heads(&mut self) {
        self.builds.excused.extend(self.repository.heads.clone());
        self.builds.first_watched = self.repository.moves.len();
        self.builds.many_tags.clear();
    }

    pub fn is_listed(&self, git_ref: &str) -> bool {
        self.settings.is_linked || !git_ref.starts_with("refs/pull/")
    }

    /// Call this once all is quiet. Nothing makes up for the lost webhook of a ref that no list has.
    pub fn check_heads(&mut self) {
        for (git_ref, commit) in self.repository.heads.clone() {
            let built = self.builds.built.get(&git_ref).map_or(&[][..], Vec::as_slice);
            let last = built.last().copied();
            // A pull request needs only a result on its head, but a branch deploys what it has built last.
            let is_built =
                last == Some(commit) || git_ref.starts_with("refs/pull/") && built.contains(&commit);
            if !is_built
                && self.is_listed(&git_ref)
                && !self.builds.excused.contains(&(git_ref.clone(), commit))
            {
                self.report(
                    Fault::HeadNotBuilt,
                    format!("{git_ref} is at {commit:?}, and its last build is {last:?}"),
                );
            }
        }
    }
}
