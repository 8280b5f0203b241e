//! Queries about what concerns the caller: their approvals, their runs, and their repositories' red branches.

use std::collections::BTreeSet;

use domain::{JobId, Outcome, PersonId, RepoId, Right, Run, RunId, Subject};

use super::Queries;
use crate::dto::OwnMailView;

/// How many of the newest runs are searched for the caller's own, and for a branch's failed one.
const SEARCHED_RUNS: usize = 5000;

impl Queries {
    pub fn is_person(&self) -> bool {
        self.viewer.is_some_and(|token| self.state.person_of_token(token).is_some())
    }

    /// Returns the runs that wait for an approval which the caller may give, oldest first.
    pub fn runs_to_approve(&self) -> impl Iterator<Item = RunId> {
        self.state
            .unapproved
            .iter()
            .map(|(id, ())| *id)
            .filter(|id| self.has_right(Right::Submit, Subject::Run(*id)))
    }

    /// Returns the jobs that wait for a review which the caller may give, oldest first.
    pub fn jobs_to_review(&self) -> impl Iterator<Item = JobId> {
        self.state.reviews.iter().map(|(id, _)| *id).filter(|id| self.may_review(*id))
    }

    pub(crate) fn may_review(&self, id: JobId) -> bool {
        self.state.reviews.get(&id).is_some_and(domain::Review::is_open)
            && self.has_right(Right::Submit, Subject::Run(id.run))
            && self.check_reviewer(id, true).is_ok()
    }

    /// Returns the runs of the last commit of each branch and pull request that the caller has pushed to, newest first.
    pub fn own_runs(&self, limit: usize) -> Vec<RunId> {
        let Some((person, record)) = self.viewer.and_then(|token| self.state.person_of_token(token)) else {
            return Vec::new();
        };
        let (mut last_commits, mut seen) = (std::collections::BTreeMap::new(), BTreeSet::new());
        let own = self
            .runs(None)
            .take(SEARCHED_RUNS)
            .filter(|(id, _)| self.state.is_started_by(*id, person, record));
        let newest = own.filter(|(_, run)| {
            let branch = (run.repo, &run.event.git_ref);
            *last_commits.entry(branch).or_insert(&run.event.commit) == &run.event.commit
                && seen.insert((branch, &run.path))
        });
        newest.map(|(id, _)| id).take(limit).collect()
    }

    /// Returns the last run of each workflow that has failed on the default branch of a repository to which the caller may
    /// push, newest first.
    pub fn red_default_branches(&self) -> Vec<RunId> {
        let own = self
            .state
            .repos
            .iter()
            .map(|(id, _)| *id)
            .filter(|id| self.has_right(Right::Submit, Subject::Repo(*id)));
        let mut runs =
            Vec::from_iter(own.filter(|id| self.inactivity(*id).is_none()).flat_map(|id| self.red_runs(id)));
        runs.sort_unstable_by(|one, other| other.cmp(one));
        runs
    }

    fn red_runs(&self, repo: RepoId) -> Vec<RunId> {
        let Some(triggers) = self.triggers(repo) else { return Vec::new() };
        // A workflow that was removed or switched off stays failed for ever.
        let is_in_use = |path: &str| {
            triggers.workflows.iter().any(|workflow| *workflow.path == *path)
                && !self.disabled_workflows(repo).any(|disabled| disabled == path)
        };
        let red = self
            .state
            .results_of(repo)
            .filter(|(series, latest)| latest.failed && series.git_ref == triggers.git_ref);
        let find = |number: u64, path: &str| {
            let is_it = |run: &Run| run.number == number && run.outcome.is_some_and(Outcome::is_failure);
            let (id, run) = self.runs(Some(repo)).take(SEARCHED_RUNS).find(|(_, run)| is_it(run))?;
            (is_in_use(path) || run.error.is_some() && self.is_of_last_push(repo, run)).then_some(id)
        };
        red.filter_map(|(series, latest)| find(latest.number, &series.path)).collect()
    }

    /// A file that cannot be read is missing from the triggers, as one that was removed is.
    fn is_of_last_push(&self, repo: RepoId, run: &Run) -> bool {
        let is_push = |other: &Run| {
            other.event.kind == domain::EventKind::Push && other.event.git_ref == run.event.git_ref
        };
        let last = self.runs(Some(repo)).find(|(_, other)| is_push(other) && other.rerun_of.is_none());
        last.is_some_and(|(_, last)| last.event.commit == run.event.commit)
    }

    pub(crate) fn own_mail_view(&self, person: PersonId) -> OwnMailView {
        let stored = self.state.personal_mail.get(&person);
        let describe = |(at, why): &(domain::Timestamp, std::sync::Arc<str>)| {
            format!("sending failed {}: {why}", common::text::relative(at.0, clock::now().0))
        };
        OwnMailView {
            address: self.state.mail_address(person).map(str::to_owned),
            is_own_address: stored.is_some_and(|mail| mail.address.is_some()),
            on_failure: self.state.wants_mail(person, |mail| mail.on_failure),
            on_approval: self.state.wants_mail(person, |mail| mail.on_approval),
            problem: stored.and_then(|mail| mail.last_error.as_ref()).map(describe),
        }
    }
}
