//! Resolves what grants, roles and senders name: repositories, groups, people and tokens.

use std::sync::Arc;

use domain::{
    Grant, Person, PersonId, Principal, Sender, Session, Subject, Timestamp, Token, TokenId, names,
};

use crate::{ClusterState, JobView};

impl ClusterState {
    #[must_use]
    pub fn person_of_token(&self, token: TokenId) -> Option<(PersonId, &Person)> {
        let id = self.tokens.get(&token)?.person()?;
        Some((id, self.people.get(&id)?))
    }

    /// Returns the name of the token's person, or `token:NAME` for a service token.
    #[must_use]
    pub fn holder_name(&self, token: TokenId) -> Option<Arc<str>> {
        let record = self.tokens.get(&token)?;
        match record.person() {
            Some(person) => Some(Arc::clone(&self.people.get(&person)?.profile.name)),
            None => Some(record.qualified_name().into()),
        }
    }

    /// Returns whether a group has only taken the name of the one that the cluster knows.
    #[must_use]
    pub fn is_other_group(&self, connection: &Arc<str>, name: &str, id: u64) -> bool {
        self.group_ids.get(&(Arc::clone(connection), name.to_owned())).is_some_and(|known| *known != id)
    }

    /// Returns `CONNECTION:NAME`, `group:CONNECTION:NAME` or `token:NAME`. Shows the id of a person or token that
    /// was removed.
    #[must_use]
    pub fn principal_name(&self, principal: &Principal) -> String {
        match principal {
            Principal::Person(id) => match self.people.get(id) {
                Some(person) => format!("{}:{}", person.connection, person.profile.name),
                None => id.to_string(),
            },
            Principal::Group { connection, name } => format!("group:{connection}:{name}"),
            Principal::Token(id) => match self.tokens.get(id) {
                Some(token) => token.qualified_name(),
                None => Sender::Token(*id).to_string(),
            },
        }
    }

    /// Replaces a run or a delivery with its owner. Returns None if the run or delivery does not exist.
    pub fn resolve_subject(&self, subject: Subject) -> Option<Subject> {
        match subject {
            Subject::Run(id) => Some(Subject::owner(self.runs.get(&id)?.repo)),
            Subject::Delivery(id) => Some(Subject::Repo(self.deliveries.get(&id)?.repo)),
            other => Some(other),
        }
    }

    /// Returns whether a grant covers a resolved subject. A repository that does not exist is not covered, so
    /// that a hidden one cannot be told from a missing one.
    pub(crate) fn covers(&self, grant: &Grant, subject: Subject) -> bool {
        match subject {
            Subject::Own => true,
            Subject::AdHocJobs => grant.ad_hoc,
            Subject::Repo(id) => self.repos.get(&id).is_some_and(|repo| {
                grant.repos.iter().any(|pattern| names::matches(pattern, repo.name.as_str()))
            }),
            Subject::Cluster | Subject::Operations | Subject::Run(_) | Subject::Delivery(_) => false,
        }
    }

    #[must_use]
    pub fn is_session_valid(&self, session: &Session, now: Timestamp) -> bool {
        now < self.credential_end(session.expires_at) && session.link_until.is_none_or(|until| now < until)
    }
}

impl JobView {
    /// Returns None if the stored sender is a person, or if its token was removed.
    #[must_use]
    pub fn token_of_sender(&self, stored: &str) -> Option<&Token> {
        let Sender::Token(id) = Sender::from_stored(stored) else { return None };
        self.tokens().get(&id)
    }
}
