//! Signs people in, and keeps what their provider says about them up to date (docs/adr/0038).

use core::net::IpAddr;
use std::sync::Arc;

use cluster_state::Denial;
use domain::limits::{MAX_NAME_BYTES, MAX_PEOPLE, MAX_SEALED_BYTES, MAX_TOKENS_PER_PERSON, SESSION_MILLIS};
use domain::{
    Digest, Fence, Person, PersonId, Principal, Profile, Reply, Right, Sealed, Subject, Token, TokenId,
    TokenOwner, invalid, not_found,
};
use serde::{Deserialize, Serialize};

use super::notifications::forget_messages_of;
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Stores a person whom the provider has just identified, and creates the token for their browser.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignIn {
    pub person: PersonId,
    pub connection: Arc<str>,
    pub subject: Arc<str>,
    pub profile: Arc<Profile>,
    /// See [`Person::repos_version`].
    pub repos_version: Fence,
    pub credentials: Sealed,
    pub token: TokenId,
    /// SHA-256 of the token's secret.
    pub hash: Digest,
    pub address: Option<IpAddr>,
}

impl ApplyCommand for SignIn {
    fn authority(&self) -> Authority {
        // The node that the browser talks to has verified the provider's answer.
        Authority::Member
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let state = &*context.state;
        let now = context.state.now;
        let connection = state
            .connections
            .get(&self.connection)
            .ok_or_else(|| not_found("connection", &self.connection))?;
        self.profile.check()?;
        if !connection.settings.admits(&self.profile.groups) {
            return Err(invalid("sign-in", Denial::NotAdmitted(Arc::clone(&self.connection)).to_string()));
        }
        if self.subject.len() > MAX_NAME_BYTES || !(1..=MAX_SEALED_BYTES).contains(&self.credentials.0.len())
        {
            return Err(invalid("sign-in", "the provider's id or tokens are too long"));
        }
        if state.people.len() >= MAX_PEOPLE && !state.people.contains(&self.person) {
            return Err(invalid("sign-in", format!("there are {MAX_PEOPLE} people, which is the limit")));
        }
        let token = Token {
            name: "browser".to_owned(),
            hash: self.hash,
            right: Right::Admin,
            created_at: now,
            expires_at: Some(now.plus_millis(SESSION_MILLIS)),
            grant: None.into(),
            owner: Some(TokenOwner { person: self.person, is_sign_in: true }).into(),
        };
        context.check_new_token(self.token, &token)?;
        context.forget_expired_tokens();
        let person = Person {
            connection: Arc::clone(&self.connection),
            subject: Arc::clone(&self.subject),
            profile: Arc::clone(&self.profile),
            credentials: self.credentials.clone(),
            renewed_at: now,
            repos_version: self.repos_version,
            signed_in_at: now,
        };
        context.state.people.insert(self.person, person);
        let browsers = context.state.tokens_of(Some(self.person)).filter(|(_, token)| token.is_sign_in());
        let browsers: Vec<_> = browsers.map(|(id, _)| id).collect();
        if browsers.len() >= MAX_TOKENS_PER_PERSON {
            context.state.remove_token(browsers[0]);
        }
        context.state.insert_token(self.token, token);
        Ok(Reply::Done)
    }
}

/// Records that the provider has confirmed a person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewPerson {
    pub person: PersonId,
    /// None if nothing has changed.
    pub profile: Option<Arc<Profile>>,
    /// See [`Person::repos_version`].
    pub repos_version: Fence,
}

impl ApplyCommand for RenewPerson {
    fn authority(&self) -> Authority {
        Authority::Member
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        self.profile.as_deref().map(Profile::check).transpose()?;
        let now = context.state.now;
        let renew = |person: &mut Person| {
            person.renewed_at = now;
            person.repos_version = self.repos_version;
            if let Some(profile) = &self.profile {
                person.profile = Arc::clone(profile);
            }
        };
        context.state.people.update(&self.person, renew).ok_or_else(|| not_found("person", self.person))?;
        Ok(Reply::Done)
    }
}

/// Stores a person's refreshed tokens for the provider, or records that the provider has rejected them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplaceCredentials {
    pub person: PersonId,
    /// The credentials that were sent to the provider.
    pub old: Sealed,
    /// Empty if the provider rejected them.
    pub new: Sealed,
}

impl ApplyCommand for ReplaceCredentials {
    fn authority(&self) -> Authority {
        Authority::Member
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if self.new.0.len() > MAX_SEALED_BYTES {
            return Err(invalid("credentials", "the provider's tokens are too long"));
        }
        // A refresh token works once. If two nodes use it at the same time, the one that succeeds must win.
        let replace = |person: &mut Person| {
            if !self.new.is_empty() || person.credentials == self.old {
                person.credentials = self.new.clone();
            }
        };
        context.state.people.update(&self.person, replace).ok_or_else(|| not_found("person", self.person))?;
        Ok(Reply::Done)
    }
}

/// Removes a person with their tokens, sessions and roles. They can sign in again if the provider admits them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovePerson {
    pub person: PersonId,
}

impl ApplyCommand for RemovePerson {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Cluster)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if !context.state.people.contains(&self.person) {
            return Err(not_found("person", self.person));
        }
        context.remove_person(self.person);
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    pub(super) fn remove_person(&mut self, id: PersonId) {
        for token in Vec::from_iter(self.state.tokens_of(Some(id)).map(|(token, _)| token)) {
            self.state.remove_token(token);
        }
        self.remove_roles_of(&Principal::Person(id));
        self.state.people.remove(&id);
        self.state.personal_mail.remove(&id);
        forget_messages_of(self.state, &domain::person_as_rule(id));
    }
}
