//! Signs people in, and renews their groups and roles with their own tokens for the provider.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use connections::Error::Rejected;
use connections::ForgeRepo;
use connections::sign_in::{Challenge, Credentials, Identity};
use domain::{
    ConnectionKind, Digest, Fence, Person, PersonId, Profile, RenewPerson, ReplaceCredentials, Sealed,
    SignIn, TokenId,
};
use expansion::clock::now;
use secrets::Purpose;
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;

use crate::connector::lock;
use crate::{Connector, Error, Server};

/// How long a request waits for a renewal. After that it goes on with the roles that are stored.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a node does not ask about a person again after the provider could not tell.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// One lock for each person, so that a node renews a person once at a time. It holds the earliest time for the
/// next try.
pub(crate) type Renewals = Mutex<HashMap<PersonId, Arc<tokio::sync::Mutex<Option<Instant>>>>>;

fn person_id(connection: &str, subject: &str) -> PersonId {
    let hash: Digest =
        Sha256::new().chain_update(connection).chain_update([0]).chain_update(subject).finalize().into();
    PersonId(hash.iter().take(16).fold(0, |id, byte| id << 8 | u128::from(*byte)))
}

impl Server {
    /// Verifies the provider's answer to a sign-in, and builds the command that stores the person. `hash` is that
    /// of the secret of the browser's new token.
    pub async fn sign_in(
        &self,
        challenge: &Challenge,
        query: &[(String, String)],
        hash: Digest,
        address: Option<IpAddr>,
    ) -> Result<SignIn, Error> {
        let (identity, credentials) = self.provider().finish(challenge, query).await?;
        let subject: Arc<str> = identity.subject.as_str().into();
        let (profile, repos_version) = self.read_profile(identity, &credentials).await?;
        Ok(SignIn {
            person: person_id(&self.name, &subject),
            connection: Arc::clone(&self.name),
            credentials: self.connector.seal_json(Purpose::Person(&self.name, &subject), &credentials)?,
            subject,
            profile: Arc::new(profile),
            repos_version,
            token: TokenId::from_parts(now(), rand::random()),
            hash,
            address,
        })
    }

    /// Returns the repositories in which the forge gives a person a role.
    pub async fn repos_of(&self, id: PersonId) -> Result<Vec<ForgeRepo>, Error> {
        Ok(self.api(&self.access_token_of(id).await?)?.own_repos().await?)
    }

    /// Returns a repository with the right that the forge gives a person for it.
    pub async fn repo_as_seen_by(&self, id: PersonId, name: &str) -> Result<ForgeRepo, Error> {
        Ok(self.api(&self.access_token_of(id).await?)?.repo_by_name(name).await?)
    }

    async fn access_token_of(&self, id: PersonId) -> Result<String, Error> {
        let renewal = self.connector.renewal_lock(id);
        let _guard = renewal.lock().await;
        Ok(self.fresh_credentials(id, &mut self.connector.person(id)?).await?.access_token)
    }

    async fn read_profile(
        &self,
        identity: Identity,
        credentials: &Credentials,
    ) -> Result<(Profile, Fence), Error> {
        let mut groups: Vec<_> = identity.groups.iter().map(|group| group.to_lowercase()).collect();
        groups.sort();
        groups.dedup();
        let has_roles = self.settings.kind != ConnectionKind::Oidc && self.settings.admits(&groups);
        let repos =
            if has_roles { self.api(&credentials.access_token)?.own_repos().await? } else { Vec::new() };
        let state = self.connector.state();
        let role = |repo: &ForgeRepo| Some((state.linked_repo(&self.name, repo.id)?, repo.right?));
        let mut roles: Vec<_> = repos.iter().filter_map(role).collect();
        roles.sort();
        roles.dedup_by_key(|(repo, _)| *repo);
        let version = state.connections.get(&self.name).map(|connection| connection.repos_version);
        let name = identity.name.replace(':', "_").into();
        Ok((Profile { name, groups, roles }, version.unwrap_or_default()))
    }

    /// Returns the person's tokens, after refreshing and storing them if they are about to expire.
    async fn fresh_credentials(&self, id: PersonId, person: &mut Person) -> Result<Credentials, Error> {
        let purpose = Purpose::Person(&self.name, &person.subject);
        let stored: Credentials = self.connector.open_json(purpose, &person.credentials)?;
        if !stored.needs_refresh(now().0 / 1000) || stored.refresh_token.is_none() {
            return Ok(stored);
        }
        let fresh = self.provider().refresh(&stored).await?;
        let (old, new) = (person.credentials.clone(), self.connector.seal_json(purpose, &fresh)?);
        self.connector.commit(ReplaceCredentials { person: id, old, new: new.clone() }).await?;
        person.credentials = new;
        Ok(fresh)
    }

    /// Asks the provider about a person, and stores the answer. Returns false if the provider cannot tell.
    async fn renew(&self, id: PersonId, person: &mut Person) -> Result<bool, Error> {
        let credentials = self.fresh_credentials(id, person).await?;
        // Some providers give no refresh token. The roles then last until they expire.
        if credentials.refresh_token.is_none() && credentials.needs_refresh(now().0 / 1000) {
            return Ok(false);
        }
        let Some(identity) = self.provider().identity(&credentials, &person.subject).await? else {
            return Ok(false);
        };
        let (profile, repos_version) = self.read_profile(identity, &credentials).await?;
        let profile = (profile != *person.profile).then(|| Arc::new(profile));
        self.connector.commit(RenewPerson { person: id, profile, repos_version }).await?;
        Ok(true)
    }
}

impl Connector {
    /// Renews a person's roles if they are older than `max_age`, or if a repository was enabled since. If the
    /// provider is down, the stored roles stay until they expire.
    pub async fn renew_if_due(&self, id: PersonId, max_age: Duration) {
        if self.is_due(id, max_age) {
            // A task of its own, because a refresh token is lost if the work stops halfway.
            let connector = self.clone();
            let renewal = self.0.tasks.spawn(async move { connector.renew_once(id, max_age).await });
            drop(tokio::time::timeout(RENEWAL_TIMEOUT, renewal).await);
        }
    }

    fn is_due(&self, id: PersonId, max_age: Duration) -> bool {
        let state = self.state();
        let Some(person) = state.people.get(&id).filter(|person| !person.credentials.is_empty()) else {
            return false;
        };
        let lacks_repos = state
            .connections
            .get(&person.connection)
            .is_some_and(|one| one.repos_version != person.repos_version);
        lacks_repos || u128::from(now().millis_since(person.renewed_at)) >= max_age.as_millis()
    }

    async fn renew_once(&self, id: PersonId, max_age: Duration) {
        let renewal = self.renewal_lock(id);
        let mut not_before = renewal.lock().await;
        if not_before.is_some_and(|time| Instant::now() < time) || !self.is_due(id, max_age) {
            return;
        }
        let is_settled = self.renew_or_sign_out(id, max_age).await.unwrap_or_else(|error| {
            tracing::info!(person = %id, %error, "cannot renew the roles of a person");
            false
        });
        *not_before = (!is_settled).then(|| Instant::now() + RETRY_DELAY);
    }

    async fn renew_or_sign_out(&self, id: PersonId, max_age: Duration) -> Result<bool, Error> {
        // Another node may have renewed the person a moment ago, and used up the refresh token.
        self.0.replica.current().await?;
        if !self.is_due(id, max_age) {
            return Ok(true);
        }
        let mut person = self.person(id)?;
        match self.server(&person.connection).await?.renew(id, &mut person).await {
            Err(Error::Server(Rejected(why))) => {
                tracing::info!(person = %id, why, "the provider has ended a sign-in");
                let command =
                    ReplaceCredentials { person: id, old: person.credentials, new: Sealed::default() };
                self.commit(command).await.map(|_| true)
            }
            other => other,
        }
    }

    fn renewal_lock(&self, id: PersonId) -> Arc<tokio::sync::Mutex<Option<Instant>>> {
        Arc::clone(lock(&self.0.renewals).entry(id).or_default())
    }

    fn person(&self, id: PersonId) -> Result<Person, Error> {
        self.state().people.get(&id).cloned().ok_or_else(|| Error::not_found("person", id))
    }
}
