//! Decides who may review a job for its environment.

use std::sync::Arc;

use domain::planted_bugs::{Rule, is_lifted};
use domain::replay::OldRule;
use domain::{
    ApprovalCause, Capability, ConnectionKind, Environment, EventKind, InfluenceCause, JobId, Person,
    PersonId, Principal, RefStep, Refusal, RepoId, Run, RunId, Sender, TokenId, is_same_server, wrong_state,
};

use crate::options::HELD_SENDERS;
use crate::{Authors, ClusterState, principals_of};

/// Whoever reviews a job: a person, or a service token.
#[derive(Clone, Copy)]
pub(crate) struct Reviewer<'a> {
    pub(crate) token: Option<TokenId>,
    pub(crate) person: Option<(PersonId, &'a Person)>,
}

impl Reviewer<'_> {
    /// `token` may have been removed.
    fn holds(self, token: TokenId) -> bool {
        self.token == Some(token) || self.person.is_some_and(|(person, _)| token.for_person(person) == token)
    }
}

/// Why an environment that prevents self-review refuses an approver.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum SelfReview {
    StartedRun,
    HadShell,
    /// Any person may be the pusher.
    UnknownPusher,
    /// The people of this connection have other names than in the forge.
    OtherNames(Arc<str>),
    /// A service token that is no listed reviewer may be the pusher's.
    UnlistedToken,
}

impl SelfReview {
    /// Describes the approval that is refused.
    fn describe(&self, by: Reviewer<'_>) -> String {
        match self {
            Self::StartedRun if by.person.is_some() => "approving it yourself".to_owned(),
            Self::StartedRun => "approving it with the same token".to_owned(),
            Self::HadShell => "approval by somebody who had a shell in its run".to_owned(),
            Self::UnknownPusher => {
                "approval while nobody knows who has pushed; send the push's webhook, or dispatch the workflow and let \
                 somebody else approve that run"
                    .to_owned()
            }
            Self::OtherNames(connection) => format!(
                "approval by somebody who cannot be told from the pusher; if the people of {connection} have the same names \
                 in the forge, an administrator can say so with `troupe connection add {connection} --forge-names true`"
            ),
            Self::UnlistedToken => {
                "approval by a service token that may be the pusher's; list it as a reviewer".to_owned()
            }
        }
    }
}

impl ClusterState {
    /// Checks that the token's holder is one of the environment's reviewers. If the environment prevents self-review, an
    /// approver must also be none of the job's authors.
    pub fn check_reviewer(&self, id: JobId, by: TokenId, approve: bool) -> Result<(), Refusal> {
        self.check_review(id, Reviewer { token: Some(by), person: self.person_of_token(by) }, approve)
    }

    /// Fails if a listed sender tries to start a run that such a sender has caused, by an approval or a rerun.
    pub fn check_may_release(&self, id: RunId, by: Option<TokenId>) -> Result<(), Refusal> {
        let is_held = self
            .runs
            .get(&id)
            .is_some_and(|run| run.event.approval_cause(false) == Some(ApprovalCause::HeldSender));
        let repo = self.repo_of(id).and_then(|repo| self.repos.get(&repo)).filter(|_| is_held);
        let Some((repo, (_, person))) = repo.zip(by.and_then(|token| self.person_of_token(token))) else {
            return Ok(());
        };

        if HELD_SENDERS.get(repo).iter().any(|sender| sender.eq_ignore_ascii_case(&person.profile.name)) {
            return Err(wrong_state(
                format!("run {id}"),
                "of a sender whose runs need approval",
                "starting it yourself",
            ));
        }
        Ok(())
    }

    fn check_review(&self, id: JobId, by: Reviewer<'_>, approve: bool) -> Result<(), Refusal> {
        let Some((job, run)) = self.jobs.get(&id).zip(self.runs.get(&id.run)) else { return Ok(()) };
        let Some(environment) = self.environment_of(job, run) else { return Ok(()) };
        let refuse = |state: &str, wanted: &str| {
            Err(Refusal::WrongState {
                what: format!("job {id}"),
                state: state.to_owned(),
                wanted: wanted.to_owned(),
            })
        };
        if !environment.reviewers.is_empty() && !is_listed_reviewer(environment, by) {
            let names: Vec<_> = environment.reviewers.iter().map(|one| self.principal_name(one)).collect();
            return refuse(
                &format!("for an environment with the reviewers {}", names.join(", ")),
                "a review by anybody else",
            );
        }
        let authors = Authors { of_run: Some(id.run), asker: None };
        match approve.then(|| self.self_review(environment, authors, by)).flatten() {
            Some(bar) => refuse("for an environment that prevents self-review", &bar.describe(by)),
            None => Ok(()),
        }
    }

    /// Returns why the environment takes an approval for self-review, or None if it does not.
    pub(crate) fn self_review(
        &self,
        environment: &Environment,
        authors: Authors,
        by: Reviewer<'_>,
    ) -> Option<SelfReview> {
        if !*environment.prevent_self_review {
            return None;
        }
        if authors.asker.is_some_and(|asker| by.holds(asker)) {
            return Some(SelfReview::StartedRun);
        }

        let run = authors.of_run?;
        if self.has_started_run(by, run) {
            return Some(SelfReview::StartedRun);
        }
        if self.has_had_shell(by, run) {
            return Some(SelfReview::HadShell);
        }

        let repo = self.repo_of(run).filter(|_| self.was_started_in_forge(run))?;
        let is_strict =
            self.repos.get(&repo).is_some_and(|repo| !repo.preset().follows(OldRule::UnknownReviewers));
        match by.person {
            Some(_) if self.has_unknown_pusher(repo, run) => Some(SelfReview::UnknownPusher),
            Some((_, person)) if is_strict && !self.has_name_of_forge(&person.connection, repo) => {
                Some(SelfReview::OtherNames(Arc::clone(&person.connection)))
            }
            None if is_strict && environment.reviewers.is_empty() => Some(SelfReview::UnlistedToken),
            _ => None,
        }
    }

    /// Returns the moves that have brought a run's commit to its pull request and to that request's branch. Unlike their
    /// runs, they cannot be deleted.
    fn pushes_of_pull_request(&self, id: RunId) -> Vec<&RefStep> {
        let Some((_, first)) = self.run_and_causes(id).last() else { return Vec::new() };
        let event = &first.event;
        let Some(repo) = first.repo.filter(|_| event.kind.builds_pull_request()) else { return Vec::new() };
        let branch = event.pull_request().map(|request| format!("refs/heads/{}", request.branch));
        let names = [&event.git_ref].into_iter().chain(&branch);
        let steps = names.filter_map(|name| self.ref_history(repo, name)).flat_map(|history| &history.steps);
        steps.filter(|step| *step.commit == *event.commit).collect()
    }

    fn has_unknown_pusher(&self, repo: RepoId, id: RunId) -> bool {
        let Some((_, first)) = self.run_and_causes(id).last() else { return false };
        let event = &first.event;
        let pushes = self.pushes_of_pull_request(id);
        let was_found_without_pusher = pushes.iter().any(|push| push.is_found && push.pusher.is_empty());
        // The sender of a label or a review says nothing about who has pushed.
        let follows_unknown_push = event.kind.builds_pull_request()
            && !event.moves_ref()
            && self.ref_history(repo, &event.git_ref).is_some()
            && pushes.iter().all(|push| push.pusher.is_empty());
        // Once its cause is gone, only a follower's own sender names the pusher.
        let has_lost_cause = event.cause.is_some() && event.sender.is_empty();
        self.release.has(Capability::RefHistory)
            && !is_lifted(Rule::UnknownPushers)
            && (event.lacks_pusher() || was_found_without_pusher || follows_unknown_push || has_lost_cause)
    }

    /// Returns whether the reviewer has pushed, dispatched or rerun the run or its cause.
    fn has_started_run(&self, reviewer: Reviewer<'_>, id: RunId) -> bool {
        let Some(run) = self.runs.get(&id) else { return false };
        let is_asker = |run: RunId| self.askers.get(&run).is_some_and(|asker| reviewer.holds(*asker));
        // A rollback's commit was deployed before. In a team of two, its pusher is the only one left to approve.
        if run.rollback.is_some() && self.askers.contains(&id) {
            return is_asker(id);
        }
        // A rerun repeats the inputs that somebody else may have chosen.
        let first = self.first_runs.get(&id).filter(|_| self.release.has(Capability::StrictReviews));
        if is_asker(id) || first.is_some_and(|first| is_asker(first.id)) {
            return true;
        }
        let Some((_, person)) = reviewer.person else { return false };
        let rerun_by = self.run_and_causes(id).filter_map(|(_, run)| run.rerun_by.as_deref());
        // Somebody else may have started a run of their pull request, as with a label.
        let is_of_request = |other: &&Run| {
            self.release.has(Capability::StrictReviews)
                && run.event.concerns_pull_request()
                && other.number < run.number
                && (other.event.kind == EventKind::Push || other.event.git_ref == run.event.git_ref)
        };
        let earlier = self.runs_of_same_commit(run).map(|(_, other)| other).filter(is_of_request);
        rerun_by
            .chain([run].into_iter().chain(earlier).map(|run| run.event.sender.as_str()))
            .chain(self.pushes_of_pull_request(id).into_iter().map(|push| &*push.pusher))
            .any(|sender| sender.eq_ignore_ascii_case(&person.profile.name))
            || self.run_and_causes(id).any(|(_, run)| self.has_id_of_sender(person, run))
    }

    /// Returns whether the person has pushed, dispatched or rerun the run or its cause. Of a rerun, only the last
    /// request counts.
    #[must_use]
    pub fn is_started_by(&self, id: RunId, person: PersonId, record: &Person) -> bool {
        let mut chain = self.run_and_causes(id);
        let Some((id, run)) = chain.find(|(_, run)| run.rerun_by.is_some() || run.event.cause.is_none())
        else {
            return false;
        };
        if let Some(asker) = self.askers.get(&id) {
            return asker.for_person(person) == *asker;
        }
        let sender = run.rerun_by.as_deref().unwrap_or(&run.event.sender);
        let has_id = run.rerun_by.is_none()
            && run.event.verified.as_ref().is_some_and(|facts| !facts.sender_id.is_empty());
        let is_of_forge = |repo| self.is_forge_of(&record.connection, repo);
        match run.repo {
            Some(repo) if has_id && is_of_forge(repo) => self.has_id_of_sender(record, run),
            Some(repo) => {
                sender.eq_ignore_ascii_case(&record.profile.name)
                    && self.has_name_of_forge(&record.connection, repo)
            }
            None => false,
        }
    }

    fn has_id_of_sender(&self, person: &Person, run: &Run) -> bool {
        run.event
            .verified
            .as_ref()
            .is_some_and(|facts| !facts.sender_id.is_empty() && **facts.sender_id == *person.subject)
            && run.repo.is_some_and(|repo| self.is_forge_of(&person.connection, repo))
    }

    fn has_had_shell(&self, reviewer: Reviewer<'_>, run: RunId) -> bool {
        let mut influences = self.influences_around(run);
        if self.release.has(Capability::ShellsOutlastRetries) {
            let attempts = self.run_and_causes(run).flat_map(|(run, _)| self.attempts_of_run(run));
            influences.extend(attempts.flat_map(|attempt| self.influences_on(attempt)));
        }
        influences.iter().any(|influence| match influence.cause {
            InfluenceCause::Shell { token, .. } => reviewer.holds(token),
            _ => false,
        })
    }

    /// Returns whether only a webhook says who has started the run.
    fn was_started_in_forge(&self, id: RunId) -> bool {
        if self.rollback_of(id).is_some() && self.askers.contains(&id) {
            return false;
        }
        let Some((_, first)) = self.run_and_causes(id).last() else { return false };
        let is_rerun_by_forge =
            |(id, run): (RunId, &Run)| run.rerun_by.is_some() && !self.askers.contains(&id);
        let delivery = first.delivery.and_then(|id| self.deliveries.get(&id));
        // Before release 0.2, a delivery named no token.
        let is_forge_dispatch = delivery.is_some_and(|one| one.by.is_none() && *one.accepted > 0);
        let is_from_within = first.event.is_trial()
            || first.event.kind == EventKind::Schedule
            || first.event.kind.is_dispatch() && !is_forge_dispatch;
        !is_from_within || self.run_and_causes(id).any(is_rerun_by_forge)
    }

    fn is_forge_of(&self, connection: &str, repo: RepoId) -> bool {
        let settings = self.connections.get(&connection.into()).map(|one| &one.settings);
        let is_its_server = settings.zip(self.repos.get(&repo)).is_some_and(|(settings, repo)| {
            settings.kind != ConnectionKind::Oidc && is_same_server(&settings.url, &repo.clone_url)
        });
        self.repo_status(repo).link.map_or(is_its_server, |link| *link.connection == *connection)
    }

    /// Returns whether a repository's webhooks name the people of a connection as that connection does.
    #[must_use]
    pub fn has_name_of_forge(&self, connection: &str, repo: RepoId) -> bool {
        self.is_forge_of(connection, repo)
            || self.connections.get(&connection.into()).is_some_and(|one| *one.settings.has_forge_names)
    }

    /// Returns the connections whose people cannot be told from those who push to a repository.
    pub fn connections_with_other_names(&self, repo: RepoId) -> impl Iterator<Item = &str> {
        self.connections
            .iter()
            .map(|(name, _)| &**name)
            .filter(move |name| !self.has_name_of_forge(name, repo))
    }

    /// Returns whether the token's holder has approved a job that can still get files from this run, and that its
    /// environment keeps its authors from approving.
    pub(crate) fn has_approved_open_job(&self, token: TokenId, entered: RunId) -> bool {
        if !self.release.has(Capability::StrictReviews) {
            return false;
        }
        let is_holder = |approver: &str| match Sender::from_stored(approver) {
            Sender::Token(other) => other == token,
            Sender::Name(name) => self.holder_name(token).is_some_and(|own| *own == *name),
        };
        self.reviews.iter().filter(|(_, review)| is_holder(&review.by)).any(|(id, _)| {
            let Some((job, run)) = self.jobs.get(id).zip(self.runs.get(&id.run)) else { return false };
            job.outcome().is_none()
                && self.environment_of(job, run).is_some_and(|environment| *environment.prevent_self_review)
                && self.run_and_causes(id.run).any(|(run, _)| run == entered)
        })
    }
}

fn is_listed_reviewer(environment: &Environment, reviewer: Reviewer<'_>) -> bool {
    match reviewer.person {
        Some((id, person)) => principals_of(id, person).any(|one| environment.reviewers.contains(&one)),
        None => reviewer.token.is_some_and(|token| environment.reviewers.contains(&Principal::Token(token))),
    }
}
