//! Queries about the caller's person.

use domain::PersonId;

use super::Queries;
use crate::dto::OwnMailView;

impl Queries {
    pub fn is_person(&self) -> bool {
        self.viewer.is_some_and(|token| self.state.person_of_token(token).is_some())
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
