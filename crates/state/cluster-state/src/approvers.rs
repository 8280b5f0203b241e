//! Finds out who can approve the jobs of an environment, and why a reviewer cannot.
//!
//! An approval needs the right `submit`, and must pass [`ClusterState::check_reviewer`]. This asks the same functions.

use std::collections::BTreeSet;

use domain::{
    Environment, JobId, Person, PersonId, Principal, RepoId, Right, RunId, Subject, Timestamp, TokenId,
};

use crate::reviewers::Reviewer;
use crate::{ClusterState, Denial, Permissions, SelfReview};

/// Whom an environment that prevents self-review keeps from approving. The default is nobody.
#[derive(Debug, Clone, Copy, Default)]
pub struct Authors {
    /// The run whose authors are barred.
    pub of_run: Option<RunId>,
    /// The token that is about to start a rollback or a rerun.
    pub asker: Option<TokenId>,
}

/// Why a reviewer cannot approve.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReviewerObstacle {
    /// The person was removed, or has never signed in.
    UnknownPerson,
    /// The person is in none of the groups that may sign in.
    HasLeft,
    /// The provider has rejected the person's credentials.
    SignInEnded,
    RevokedToken,
    ExpiredToken,
    LacksRight,
    RemovedConnection,
    /// The cluster knows only the members who have signed in.
    NoKnownMember,
    NoAbleMember,
    SelfReview(SelfReview),
}

/// Who can approve, of the people who have signed in and the service tokens.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Approvers {
    /// Some who can approve: at least two if there are two, and a person if there is one.
    pub able: BTreeSet<Principal>,
    /// The environment's listed reviewers that cannot approve.
    pub unable: Vec<(Principal, ReviewerObstacle)>,
    /// What has barred those who could otherwise approve.
    pub self_reviews: BTreeSet<SelfReview>,
}

struct Search<'a> {
    state: &'a ClusterState,
    repo: RepoId,
    environment: &'a Environment,
    authors: Authors,
    now: Timestamp,
    found: Approvers,
}

impl ClusterState {
    /// Returns who can approve a job for an environment. Cost: O(people) for each group, and for an empty list of
    /// reviewers.
    #[must_use]
    pub fn approvers(
        &self,
        repo: RepoId,
        environment: &Environment,
        authors: Authors,
        now: Timestamp,
    ) -> Approvers {
        let mut search = Search { state: self, repo, environment, authors, now, found: Approvers::default() };
        if environment.reviewers.is_empty() {
            search.try_all(self.people.iter().map(|(id, _)| Principal::Person(*id)));
            search.try_all(self.tokens_of(None).map(|(id, _)| Principal::Token(id)));
        }

        for reviewer in environment.reviewers.iter() {
            if let Err(obstacle) = search.try_reviewer(reviewer) {
                search.found.unable.push((reviewer.clone(), obstacle));
            }
        }
        search.found
    }

    /// Returns who can approve a job, or None unless it has an environment and still needs an approval. The reviewers
    /// of a job that waits count even after its environment has stopped asking for approval.
    #[must_use]
    pub fn approvers_of_job(&self, id: JobId, now: Timestamp) -> Option<Approvers> {
        let job = self
            .jobs
            .get(&id)
            .filter(|job| job.outcome().is_none() && job.attempts == 0 || self.needs_review(id))?;
        let run = self.runs.get(&id.run).filter(|run| self.waits_for_review(id, job, run))?;
        let authors = Authors { of_run: Some(id.run), asker: None };
        Some(self.approvers(run.repo?, self.environment_of(job, run)?, authors, now))
    }

    /// Returns who could approve the rerun of a finished job, or the rollback to it, if `asker` started that. None if
    /// it would need no approval.
    #[must_use]
    pub fn approvers_of_repeat(
        &self,
        id: JobId,
        is_rollback: bool,
        asker: Option<TokenId>,
        now: Timestamp,
    ) -> Option<Approvers> {
        let run = self.runs.get(&id.run)?;
        let environment = self.environment_of(self.jobs.get(&id)?, run).filter(|rules| rules.approval)?;

        let bars_only_asker = is_rollback
            || run.rollback.is_some()
            || self.implied_rollback(id.run, crate::RerunScope::Job(id.index)).is_some();
        let first = self.first_runs.get(&id.run).map_or(id.run, |first| first.id);
        let authors = Authors { of_run: (!bars_only_asker).then_some(first), asker };
        Some(self.approvers(run.repo?, environment, authors, now))
    }
}

impl Search<'_> {
    /// Returns whether one of the candidates can approve. Stops at the second one who can.
    fn try_all(&mut self, candidates: impl Iterator<Item = Principal>) -> bool {
        candidates.filter(|one| self.try_reviewer(one).is_ok()).take(2).count() > 0
    }

    fn try_reviewer(&mut self, principal: &Principal) -> Result<(), ReviewerObstacle> {
        let checked = match principal {
            Principal::Group { connection, name } => return self.try_group(connection, name),
            Principal::Person(id) => self.check_person(*id),
            Principal::Token(id) => self.check_token(*id),
        };

        match &checked {
            Ok(()) => {
                self.found.able.insert(principal.clone());
            }
            Err(ReviewerObstacle::SelfReview(bar)) => {
                self.found.self_reviews.insert(bar.clone());
            }
            Err(_) => {}
        }
        checked
    }

    fn try_group(&mut self, connection: &str, name: &str) -> Result<(), ReviewerObstacle> {
        let state = self.state;
        if !state.connections.contains(&connection.into()) {
            return Err(ReviewerObstacle::RemovedConnection);
        }

        let is_member = |person: &Person| {
            *person.connection == *connection && person.profile.groups.iter().any(|group| group == name)
        };
        let members = state.people.iter().filter(|(_, person)| is_member(person));
        let members = Vec::from_iter(members.map(|(id, _)| Principal::Person(*id)));
        if members.is_empty() {
            return Err(ReviewerObstacle::NoKnownMember);
        }
        if self.try_all(members.into_iter()) { Ok(()) } else { Err(ReviewerObstacle::NoAbleMember) }
    }

    fn check_person(&self, id: PersonId) -> Result<(), ReviewerObstacle> {
        let person = self.state.people.get(&id).ok_or(ReviewerObstacle::UnknownPerson)?;
        // A person's next request renews their roles, so a holiday is no obstacle.
        let permissions =
            self.state.permissions_of_person(id, person.renewed_at).map_err(|denial| match denial {
                Denial::NotAdmitted(_) => ReviewerObstacle::HasLeft,
                Denial::SignInExpired(_) => ReviewerObstacle::SignInEnded,
                _ => ReviewerObstacle::RemovedConnection,
            })?;
        self.check_holder(&permissions, Reviewer { token: None, person: Some((id, person)) })
    }

    fn check_token(&self, id: TokenId) -> Result<(), ReviewerObstacle> {
        // A person's token approves as the person, and never as a listed token.
        let is_service_token = self.state.tokens.get(&id).is_some_and(|token| token.person().is_none());
        if !is_service_token {
            return Err(ReviewerObstacle::RevokedToken);
        }

        let permissions = self.state.permissions(id, self.now).map_err(|_| ReviewerObstacle::ExpiredToken)?;
        self.check_holder(&permissions, Reviewer { token: Some(id), person: None })
    }

    fn check_holder(&self, permissions: &Permissions, holder: Reviewer<'_>) -> Result<(), ReviewerObstacle> {
        if self.state.allows(permissions, Right::Submit, Subject::Repo(self.repo)).is_err() {
            return Err(ReviewerObstacle::LacksRight);
        }

        let bar = self.state.self_review(self.environment, self.authors, holder);
        bar.map_or(Ok(()), |bar| Err(ReviewerObstacle::SelfReview(bar)))
    }
}
