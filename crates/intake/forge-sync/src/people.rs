//! Signs people in, and renews their groups and roles with their own tokens for the provider.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use clock::now;
use common::tasks::Task;
use domain::limits::{MAX_GROUPS, MAX_NAME_BYTES};
use domain::{Digest, Fence, Person, PersonId, Profile, Refusal, Sealed, TokenId};
use forge_api::Error::{Rejected, Unavailable};
use forge_api::ForgeRepo;
use parking_lot::Mutex;
use secrets::Purpose;
use sha2::{Digest as _, Sha256};
use sign_in::{Challenge, Credentials, Identity};
use state_machine::{BindGroups, RenewPerson, ReplaceCredentials, SignIn};
use tokio::time::Instant;

use crate::{Connector, Error, Server};

/// How long a request waits for a renewal. After that it goes on with the roles that are stored.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(5);
/// The same while the leader cannot use the connection.
const OUTAGE_RENEWAL_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a node does not ask about a person again after the provider could not tell.
const RETRY_DELAY: Duration = Duration::from_secs(30);
/// The same while the person has no access, because only their own renewal fails.
const SHORT_RETRY_DELAY: Duration = Duration::from_secs(3);
/// A refresh token works once, so storing its successor is tried this often.
const STORE_TRIES: usize = 3;

/// One lock for each person, so that a node renews a person once at a time. After a failure, it holds the result
/// and the time until which that stands.
pub(crate) type Renewals = Mutex<HashMap<PersonId, RenewalLock>>;
type RenewalLock = Arc<tokio::sync::Mutex<Option<(Instant, Renewal)>>>;

/// How far a person's stored roles can be trusted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Renewal {
    /// They are recent, or the provider is down or cannot tell. They apply until they expire.
    Settled,
    /// The provider has not answered yet.
    Pending,
    /// The provider works, but not for this person. Holds the reason. Otherwise people could keep their roles by
    /// using up their own rate limit.
    Failed(String),
}

/// Includes the provider's address, so that a later connection of the same name has other people.
fn person_id(connection: &str, url: &str, subject: &str) -> PersonId {
    let hash: Digest = Sha256::digest(format!("{connection}\0{url}\0{subject}")).into();
    PersonId(hash.iter().take(16).fold(0, |id, byte| id << 8 | u128::from(*byte)))
}

impl Server {
    /// Verifies the provider's answer to a sign-in, and builds the command that stores the person. `hash` is that
    /// of the secret of the browser's new token. Also returns the names of the claims that an identity provider has sent.
    pub async fn sign_in(
        &self,
        challenge: &Challenge,
        query: &[(String, String)],
        hash: Digest,
        address: Option<IpAddr>,
    ) -> Result<(SignIn, Vec<String>), Error> {
        let (identity, credentials) = self.provider().finish(challenge, query).await?;
        let mut identity = self.with_personal_account(identity);
        let claims = std::mem::take(&mut identity.claims);
        let subject: Arc<str> = identity.subject.as_str().into();
        let taken = self.taken_group_names(&identity);
        let (profile, repos_version) = self.read_profile(identity, &credentials).await?;
        if let Some(name) = taken.first().filter(|_| !self.settings.admits(&profile.groups)) {
            let why = format!(
                "{name} is not the group that had this name when it was added; if it is meant, an administrator must \
                 remove it from the connection and its roles, and add it again"
            );
            return Err(Refusal::Invalid { field: "sign-in".to_owned(), why }.into());
        }
        let person = person_id(&self.name, &self.settings.url, &subject);
        let command = SignIn {
            person,
            connection: Arc::clone(&self.name),
            credentials: self.connector.seal_json(Purpose::Person(&self.name, &subject), &credentials)?,
            subject,
            profile: Arc::new(profile),
            repos_version,
            token: TokenId::from_parts(now(), rand::random()).for_person(person),
            hash,
            address,
        };
        Ok((command, claims))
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
        let stored = self.credentials(&self.connector.person(id)?)?;
        if !stored.needs_refresh(now().0 / 1000) {
            return Ok(stored.access_token);
        }
        self.connector.renew_if_due(id, Duration::ZERO).await;
        Ok(self.credentials(&self.connector.person(id)?)?.access_token)
    }

    fn credentials(&self, person: &Person) -> Result<Credentials, Error> {
        self.connector.open_json(Purpose::Person(&self.name, &person.subject), &person.credentials)
    }

    /// Counts a listed login as a group with one member. In a forge, no organisation can have the name of a user.
    fn with_personal_account(&self, mut identity: Identity) -> Identity {
        let login = identity.name.to_lowercase();
        let is_listed = self.forge().is_some() && self.settings.groups.contains(&login);
        if let Some(id) = identity.subject.parse().ok().filter(|_| is_listed) {
            identity.groups.push(login.clone());
            identity.group_ids.insert(login, id);
        }
        identity
    }

    /// Returns those of a person's groups that have only taken the name of one that the cluster knows.
    fn taken_group_names(&self, identity: &Identity) -> Vec<String> {
        let state = self.connector.state();
        let taken =
            identity.group_ids.iter().filter(|(name, id)| state.is_other_group(&self.name, name, **id));
        taken.map(|(name, _)| name.clone()).collect()
    }

    async fn read_profile(
        &self,
        identity: Identity,
        credentials: &Credentials,
    ) -> Result<(Profile, Fence), Error> {
        let mut groups: Vec<_> = identity.groups.iter().map(|group| group.to_lowercase()).collect();
        let bind = BindGroups { connection: Arc::clone(&self.name), ids: identity.group_ids.clone() };
        if let Some(bind) = bind.only_new(&self.connector.state()) {
            self.connector.commit(bind).await?;
        }
        let taken = self.taken_group_names(&identity);
        groups.retain(|group| !taken.contains(group));
        // Listed groups come first, so that they are kept if there are too many.
        groups.sort_by_cached_key(|group| (!self.settings.groups.contains(group), group.clone()));
        groups.dedup();
        groups.truncate(MAX_GROUPS);
        let has_roles = self.forge().is_some() && self.settings.admits(&groups);
        let repos =
            if has_roles { self.api(&credentials.access_token)?.own_repos().await? } else { Vec::new() };
        let state = self.connector.state();
        let role = |repo: &ForgeRepo| Some((state.linked_repo(&self.name, repo.id)?, repo.right?));
        let mut roles: Vec<_> = repos.iter().filter_map(role).collect();
        roles.sort();
        roles.dedup_by_key(|(repo, _)| *repo);
        let version = state.connections.get(&self.name).map(|connection| connection.repos_version);
        let name = identity.name.replace(':', "_").into();
        // An identity provider names the address only at a sign-in.
        let known = state.people.get(&person_id(&self.name, &self.settings.url, &identity.subject));
        // People sign in before the cluster has agreed too, and an earlier release may not store an address.
        let named = identity.mail.filter(|_| state.release.is_supported());
        let mail = named.or_else(|| Some(known?.profile.mail.to_string()));
        let mail = mail.filter(|mail| mail.len() <= MAX_NAME_BYTES);
        Ok((
            Profile { name, groups, roles, mail: mail.unwrap_or_default().into() },
            version.unwrap_or_default(),
        ))
    }

    /// Gets new tokens for a person, and stores them.
    async fn refresh(&self, id: PersonId, person: &mut Person) -> Result<Credentials, Error> {
        let fresh = self.provider().refresh(&self.credentials(person)?).await?;
        let new = self.connector.seal_json(Purpose::Person(&self.name, &person.subject), &fresh)?;
        let command = ReplaceCredentials { person: id, old: person.credentials.clone(), new: new.clone() };
        let mut stored = self.connector.commit(command.clone()).await;
        for _ in 1..STORE_TRIES {
            if matches!(stored, Err(Error::Propose(_))) {
                stored = self.connector.commit(command.clone()).await;
            }
        }
        person.credentials = new;
        stored.map(|_| fresh)
    }

    /// Asks the provider about a person, and stores the answer. Returns false if the provider cannot tell.
    async fn renew(&self, id: PersonId, person: &mut Person) -> Result<bool, Error> {
        let stored = self.credentials(person)?;
        let can_refresh = stored.refresh_token.is_some();
        if !stored.needs_refresh(now().0 / 1000) {
            match self.store_profile(id, person, &stored).await {
                // Only a refresh shows that the sign-in has ended. Gitea rejects every token while its database
                // is down.
                Err(Error::Server(Rejected(_))) if can_refresh => {}
                result => return result,
            }
        }
        // Some providers give no refresh token. The roles then last until they expire.
        if !can_refresh {
            return Ok(false);
        }
        let fresh = self.refresh(id, person).await?;
        self.store_profile(id, person, &fresh).await
    }

    async fn store_profile(
        &self,
        id: PersonId,
        person: &Person,
        credentials: &Credentials,
    ) -> Result<bool, Error> {
        let Some(identity) = self.provider().identity(credentials, &person.subject).await? else {
            return Ok(false);
        };
        let (profile, repos_version) =
            self.read_profile(self.with_personal_account(identity), credentials).await?;
        let profile = (profile != *person.profile).then(|| Arc::new(profile));
        self.connector.commit(RenewPerson { person: id, profile, repos_version }).await.map(|_| true)
    }
}

impl Connector {
    /// Renews a person's roles if they are older than `max_age`, or if a repository was enabled since.
    pub async fn renew_if_due(&self, id: PersonId, max_age: Duration) -> Renewal {
        if !self.is_due(id, max_age) {
            return Renewal::Settled;
        }
        // A task of its own, because a refresh token is lost if the work stops halfway.
        let connector = self.clone();
        let renewal = self.0.tasks.spawn(async move { connector.renew_once(id, max_age).await });
        let (timeout, late) = match self.is_connection_down(id) {
            true => (OUTAGE_RENEWAL_TIMEOUT, Renewal::Settled),
            false => (RENEWAL_TIMEOUT, Renewal::Pending),
        };
        match tokio::time::timeout(timeout, renewal).await {
            Ok(Ok(renewal)) => renewal,
            _ => late,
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

    /// Returns whether the leader cannot use the person's connection at all.
    fn is_connection_down(&self, id: PersonId) -> bool {
        let state = self.state();
        state
            .people
            .get(&id)
            .and_then(|person| state.connections.get(&person.connection))
            .is_some_and(|one| one.is_down)
    }

    async fn renew_once(&self, id: PersonId, max_age: Duration) -> Renewal {
        let lock = self.renewal_lock(id);
        let mut last = lock.lock().await;
        if !self.is_due(id, max_age) {
            return Renewal::Settled;
        }
        if let Some((_, renewal)) = last.as_ref().filter(|(until, _)| Instant::now() < *until) {
            return renewal.clone();
        }
        let renewed = self.renew_or_sign_out(id, max_age).await;
        self.0.board.record_for(Task::RoleRenewal, id, &renewed);
        let (delay, renewal) = match renewed {
            Ok(true) => (Duration::ZERO, Renewal::Settled),
            Ok(false) => (RETRY_DELAY, Renewal::Settled),
            Err(error) => {
                // An outage may be limited to the requests that a renewal needs.
                let is_refused = matches!(&error, Error::Server(error) if !matches!(error, Unavailable(_)));
                match is_refused && self.works_for_others(id).await {
                    true => (SHORT_RETRY_DELAY, Renewal::Failed(error.to_string())),
                    false => (RETRY_DELAY, Renewal::Settled),
                }
            }
        };
        *last = Some((Instant::now() + delay, renewal.clone()));
        renewal
    }

    async fn works_for_others(&self, id: PersonId) -> bool {
        let check = async {
            let server = self.server(&self.person(id)?.connection).await?;
            server.check().await?;
            Ok::<_, Error>(server.provider().check().await?)
        };
        check.await.is_ok()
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

    fn renewal_lock(&self, id: PersonId) -> RenewalLock {
        Arc::clone(self.0.renewals.lock().entry(id).or_default())
    }

    fn person(&self, id: PersonId) -> Result<Person, Error> {
        self.state().people.get(&id).cloned().ok_or_else(|| Error::not_found("person", id))
    }
}
