//! Decides which people get mail about a run, and stores what each of them has chosen.

use cluster_state::{ClusterState, principals_of};
use domain::limits::MAX_NAME_BYTES;
use domain::replay::Preset;
use domain::{
    Capability, EventKind, JobId, Notification, Person, PersonId, PersonalMail, Reply, Repo, Right, RunId,
    Subject, invalid, person_as_rule,
};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult, SendResult, truncate_reason};
use crate::Authority;

/// A person's roles are confirmed only when they visit. Mail stops after this long without a visit (30 days), because the
/// person may have left.
const MAIL_MILLIS: u64 = 30 * 24 * 3600 * 1000;
/// One waiting job or failed run causes mail to at most this many people.
const MAX_TOLD_PEOPLE: usize = 100;

/// Changes which mail the asking person gets. None leaves a choice as it is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChooseMail {
    /// Empty for the address that the provider names.
    pub address: Option<String>,
    pub on_failure: Option<bool>,
    pub on_approval: Option<bool>,
}

impl ApplyCommand for ChooseMail {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Read, Subject::Own)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let (person, token) = context.asking_person()?;
        // The mail tells of all the person's repositories.
        if !token.is_unlimited() {
            return Err(invalid(
                "token",
                "a token with limits cannot change its person's mail; use the account page",
            ));
        }
        if self.address.as_ref().is_some_and(|address| address.len() > MAX_NAME_BYTES) {
            return Err(invalid("address", format!("it has more than {MAX_NAME_BYTES} bytes")));
        }
        let state = &mut *context.state;
        let mut mail = state.personal_mail.get(&person).cloned().unwrap_or_default();
        if let Some(address) = &self.address {
            mail.address = Some(address.clone()).filter(|address| !address.is_empty());
        }
        mail.on_failure = self.on_failure.or(mail.on_failure);
        mail.on_approval = self.on_approval.or(mail.on_approval);
        state.personal_mail.insert(person, PersonalMail { last_error: None, ..mail });
        let rule = person_as_rule(person);
        let is_unwanted = |message: &Notification| {
            Some(false) == if message.waiting_jobs.is_empty() { self.on_failure } else { self.on_approval }
        };
        let unwanted = state.notifications_of(&rule).filter(|(_, message)| is_unwanted(message));
        for id in Vec::from_iter(unwanted.map(|(id, _)| id.clone())) {
            state.notifications.remove(&id);
        }
        Ok(Reply::Done)
    }
}

/// Returns whoever started the run, or the maintainers if nobody knows who has pushed.
pub(super) fn people_told_of_failure(state: &ClusterState, id: RunId) -> Vec<PersonId> {
    let mut people = told_starters(state, id);
    if people.is_empty() && state.runs.get(&id).is_some_and(|run| state.root_run(run).event.sender.is_empty())
    {
        people = told_maintainers(state, id);
    }
    people
}

/// Returns a pusher who has just become known, unless they already have the mail as a maintainer.
pub(super) fn people_told_late(state: &ClusterState, id: RunId) -> Vec<PersonId> {
    let maintainers = told_maintainers(state, id);
    told_starters(state, id).into_iter().filter(|person| !maintainers.contains(person)).collect()
}

/// Returns who gets a failure in place of an unknown pusher. Nobody does for a fork, because anybody can open one.
fn told_maintainers(state: &ClusterState, id: RunId) -> Vec<PersonId> {
    let is_pushed = state.run_and_causes(id).all(|(id, run)| {
        matches!(run.event.kind, EventKind::Push | EventKind::PullRequest | EventKind::WorkflowRun)
            && !run.event.needs_approval()
            && run.rerun_by.is_none()
            && !state.askers.contains(&id)
    });
    let repo = state.repo_of(id).and_then(|repo| state.repos.get(&repo));
    let is_on = state.release.has(Capability::MailForEverybody)
        || repo.map_or_else(|| state.preset(), Repo::preset) >= Preset::V0_5;
    if !is_pushed || !is_on {
        return Vec::new();
    }
    let maintainers = state.people.iter().filter(|(person, record)| {
        right_for_mail(state, **person, record, id) >= Some(Right::Admin)
            && gets_mail(state, **person, |mail| mail.on_failure)
    });
    maintainers.map(|(person, _)| *person).take(MAX_TOLD_PEOPLE).collect()
}

fn told_starters(state: &ClusterState, run: RunId) -> Vec<PersonId> {
    let starters = state.people.iter().filter(|(id, person)| state.is_started_by(run, **id, person));
    let allowed = starters.filter(|(id, person)| right_for_mail(state, **id, person, run).is_some());
    allowed.map(|(id, _)| *id).filter(|id| gets_mail(state, *id, |mail| mail.on_failure)).collect()
}

/// Returns the environment's reviewers. If it lists none, returns whoever started the run, or else the maintainers.
pub(super) fn people_told_of_review(state: &ClusterState, id: JobId) -> Vec<PersonId> {
    let Some((job, run)) = state.jobs.get(&id).zip(state.runs.get(&id.run)) else { return Vec::new() };
    let Some(environment) = state.environment_of(job, run) else { return Vec::new() };
    let approvers = |right: Right, is_wanted: &dyn Fn(PersonId, &Person) -> bool| -> Vec<PersonId> {
        let may_approve = |person: PersonId, record: &Person| {
            right_for_mail(state, person, record, id.run) >= Some(right)
                && !(*environment.prevent_self_review && state.is_started_by(id.run, person, record))
        };
        let people = state.people.iter().filter(|(id, one)| is_wanted(**id, one) && may_approve(**id, one));
        people.map(|(id, _)| *id).collect()
    };
    let is_listed =
        |id, person: &Person| principals_of(id, person).any(|one| environment.reviewers.contains(&one));
    let people = if environment.reviewers.is_empty() {
        let starters =
            approvers(Right::Submit, &|person, record| state.is_started_by(id.run, person, record));
        if starters.is_empty() { approvers(Right::Admin, &|_, _| true) } else { starters }
    } else {
        approvers(Right::Submit, &is_listed)
    };
    people
        .into_iter()
        .filter(|id| gets_mail(state, *id, |mail| mail.on_approval))
        .take(MAX_TOLD_PEOPLE)
        .collect()
}

pub(super) fn record_personal_send(state: &mut ClusterState, person: PersonId, result: &SendResult) {
    let error = match result {
        SendResult::Sent => None,
        SendResult::Failed(why) | SendResult::GivenUp(why) => Some((state.now, truncate_reason(why))),
    };
    let mail =
        PersonalMail { last_error: error, ..state.personal_mail.get(&person).cloned().unwrap_or_default() };
    if mail == PersonalMail::default() {
        state.personal_mail.remove(&person);
    } else {
        state.personal_mail.insert(person, mail);
    }
}

fn gets_mail(state: &ClusterState, id: PersonId, choice: fn(&PersonalMail) -> Option<bool>) -> bool {
    state.mail_address(id).is_some() && state.wants_mail(id, choice)
}

fn right_for_mail(state: &ClusterState, id: PersonId, person: &Person, run: RunId) -> Option<Right> {
    let permissions = state.permissions_of_person(id, person.renewed_at).ok()?;
    state
        .right_for(&permissions, Subject::Run(run))
        .filter(|_| state.now.millis_since(person.renewed_at) < MAIL_MILLIS)
}
