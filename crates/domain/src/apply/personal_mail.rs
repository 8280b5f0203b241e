//! Decides which people get mail about a run, and stores what each of them has chosen.

use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult, SendResult, invalid, truncate_reason};
use crate::limits::MAX_NAME_BYTES;
use crate::model::person_as_rule;
use crate::permissions::principals_of;
use crate::{
    Authority, ClusterState, JobId, NewDefault, Notification, Person, PersonId, PersonalMail, Reply, Right,
    RunId, Subject,
};

/// A person's roles are confirmed only when they visit. Mail stops after this long without a visit (30 days), because the
/// person may have left.
const MAIL_MILLIS: u64 = 30 * 24 * 3600 * 1000;
/// One waiting job causes mail to at most this many people.
const MAX_TOLD_REVIEWERS: usize = 100;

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

impl ClusterState {
    #[must_use]
    pub fn mail_address(&self, id: PersonId) -> Option<&str> {
        let own = self.personal_mail.get(&id).and_then(|mail| mail.address.as_deref());
        own.or(Some(self.people.get(&id)?.profile.mail.as_str())).filter(|address| !address.is_empty())
    }

    /// Returns whether a person wants one kind of mail.
    #[must_use]
    pub fn wants_mail(&self, id: PersonId, choice: fn(&PersonalMail) -> Option<bool>) -> bool {
        self.personal_mail
            .get(&id)
            .and_then(choice)
            .unwrap_or_else(|| self.edition().has(NewDefault::PersonalMail))
    }

    pub(super) fn people_told_of_failure(&self, run: RunId) -> Vec<PersonId> {
        let starters = self.people.iter().filter(|(id, person)| self.is_started_by(run, **id, person));
        let allowed = starters.filter(|(id, person)| self.right_for_mail(**id, person, run).is_some());
        allowed.map(|(id, _)| *id).filter(|id| self.gets_mail(*id, |mail| mail.on_failure)).collect()
    }

    /// Returns the environment's reviewers. If it lists none, returns whoever started the run, or else the maintainers.
    pub(super) fn people_told_of_review(&self, id: JobId) -> Vec<PersonId> {
        let Some((job, run)) = self.jobs.get(&id).zip(self.runs.get(&id.run)) else { return Vec::new() };
        let Some(environment) = self.environment_of(job, run) else { return Vec::new() };
        let approvers = |right: Right, is_wanted: &dyn Fn(PersonId, &Person) -> bool| -> Vec<PersonId> {
            let may_approve = |person: PersonId, record: &Person| {
                self.right_for_mail(person, record, id.run) >= Some(right)
                    && !(*environment.prevent_self_review && self.is_started_by(id.run, person, record))
            };
            let people =
                self.people.iter().filter(|(id, one)| is_wanted(**id, one) && may_approve(**id, one));
            people.map(|(id, _)| *id).collect()
        };
        let is_listed =
            |id, person: &Person| principals_of(id, person).any(|one| environment.reviewers.contains(&one));
        let people = if environment.reviewers.is_empty() {
            let starters =
                approvers(Right::Submit, &|person, record| self.is_started_by(id.run, person, record));
            if starters.is_empty() { approvers(Right::Admin, &|_, _| true) } else { starters }
        } else {
            approvers(Right::Submit, &is_listed)
        };
        people
            .into_iter()
            .filter(|id| self.gets_mail(*id, |mail| mail.on_approval))
            .take(MAX_TOLD_REVIEWERS)
            .collect()
    }

    pub(super) fn record_personal_send(&mut self, person: PersonId, result: &SendResult) {
        let error = match result {
            SendResult::Sent => None,
            SendResult::Failed(why) | SendResult::GivenUp(why) => Some((self.now, truncate_reason(why))),
        };
        let mail = PersonalMail {
            last_error: error,
            ..self.personal_mail.get(&person).cloned().unwrap_or_default()
        };
        if mail == PersonalMail::default() {
            self.personal_mail.remove(&person);
        } else {
            self.personal_mail.insert(person, mail);
        }
    }

    fn gets_mail(&self, id: PersonId, choice: fn(&PersonalMail) -> Option<bool>) -> bool {
        self.mail_address(id).is_some() && self.wants_mail(id, choice)
    }

    fn right_for_mail(&self, id: PersonId, person: &Person, run: RunId) -> Option<Right> {
        let permissions = self.permissions_of_person(id, person.renewed_at).ok()?;
        self.right_for(&permissions, Subject::Run(run))
            .filter(|_| self.now.millis_since(person.renewed_at) < MAIL_MILLIS)
    }
}
