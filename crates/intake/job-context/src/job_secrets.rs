//! Selects and decrypts the secrets that a job may use.

use std::collections::{BTreeMap, BTreeSet};

use cluster_state::{ClusterState, Secret, ValueScope};
use domain::{
    CloneCredential, Event, JobId, NotificationTarget, Repo, RepoId, Resource, Sealed, SecretLimits,
    SinceFormat,
};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use secrets::{CLUSTER_SCOPE, OpenError, Purpose, Vault};

/// Why a secret is unavailable to a job. The message never contains the secret's value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum SecretError {
    #[error("failed to open the secret {name} of {repo}: {source}")]
    Sealed {
        name: String,
        /// The repository's name.
        repo: String,
        source: OpenError,
    },
    #[error("failed to get a token for the job: {0}")]
    Token(String),
}

/// Maps each secret's name to its decrypted value, or to the error that prevented decryption.
pub type SecretValues = BTreeMap<String, Result<String, SecretError>>;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct JobSecrets {
    /// Secrets of the repository and of the prefixes of its name.
    pub repository: SecretValues,
    /// Secrets of the environment that the job is approved for.
    pub environment: SecretValues,
    /// The names of secrets that are withheld because the run does not meet their ref, event or workflow
    /// limits.
    pub excluded: BTreeSet<String>,
    /// For each name, a digest of the sealed secret. It changes whenever the secret is stored, and says nothing about the
    /// value.
    pub versions: SinceFormat<5, BTreeMap<String, [u8; 32]>>,
}

impl JobSecrets {
    /// Returns all secrets. An environment secret overrides a repository secret of the same name.
    #[must_use]
    pub fn all(&self) -> SecretValues {
        let mut all = self.repository.clone();
        all.extend(self.environment.clone());
        all
    }

    /// Decrypts the secrets for a job with this event, workflow file and environment. Returns no secrets if
    /// the repository was removed or the event is not allowed to use secrets.
    #[must_use]
    pub fn open(
        vault: &Vault,
        state: &ClusterState,
        repo: RepoId,
        event: &Event,
        path: &str,
        environment: Option<&str>,
    ) -> Self {
        let mut found = Self::default();
        let Some(record) = state.repos.get(&repo).filter(|_| event.may_use(Resource::Secrets)) else {
            return found;
        };
        for (scope, Secret { name, value, limits }) in state.secrets_for(repo, environment) {
            // Nobody can tell what a stored token may write.
            if name == crate::contexts::TOKEN && event.shadow().is_some() {
                continue;
            }
            if limits.is_some_and(|limits| !limits_allow_run(limits, event, path)) {
                // A secret hides a more general one of the same name, even if it is withheld itself.
                found.repository.remove(name);
                found.excluded.insert(name.to_owned());
                continue;
            }
            found.excluded.remove(name);
            found.versions.insert(name.to_owned(), Sha256::digest(&value.0).into());
            let opened = match scope {
                ValueScope::Prefix(_) | ValueScope::Repo(_) => &mut found.repository,
                ValueScope::Environment(..) => &mut found.environment,
            };
            let text = with_binding(state, &scope, name, |bound_to, purpose| {
                vault.open(bound_to, purpose, &value.0)
            });
            let unavailable =
                |source| SecretError::Sealed { name: name.to_owned(), repo: record.name.to_string(), source };
            opened.insert(name.to_owned(), text.map_err(unavailable));
        }
        found
    }
}

/// Calls `seal_or_open` with the name and the purpose that the encryption of a secret for jobs is bound to.
pub fn with_binding<T>(
    state: &ClusterState,
    scope: &ValueScope,
    name: &str,
    seal_or_open: impl FnOnce(&str, Purpose<'_>) -> T,
) -> T {
    let sealing_name = |repo| state.repos.get(repo).map_or("", Repo::sealing_name);
    match scope {
        ValueScope::Prefix(prefix) => {
            seal_or_open(CLUSTER_SCOPE, Purpose::Prefix(state.sealing_prefix(prefix, name), name))
        }
        ValueScope::Repo(repo) => seal_or_open(sealing_name(repo), Purpose::Jobs(name)),
        ValueScope::Environment(repo, environment) => {
            seal_or_open(sealing_name(repo), Purpose::Environment(&environment.to_lowercase(), name))
        }
    }
}

fn limits_allow_run(
    SecretLimits { refs, events, workflows }: &SecretLimits,
    event: &Event,
    path: &str,
) -> bool {
    event.matches_refs(refs)
        && (events.is_empty() || events.contains(&event.kind))
        && (workflows.is_empty()
            || workflows.iter().any(|wanted| workflow::matches_workflow_path(path, wanted)))
}

#[must_use]
pub fn open_for_job(
    vault: &Vault,
    state: &ClusterState,
    repo: RepoId,
    job: JobId,
    event: &Event,
) -> JobSecrets {
    let path = state.runs.get(&job.run).map_or("", |run| &run.path);
    JobSecrets::open(vault, state, repo, event, path, state.granted_environment(job))
}

/// An encrypted secret in the replicated state, with the name and purpose needed to decrypt it.
#[derive(Debug, Clone, Copy)]
pub struct StoredSecret<'a> {
    /// None for a secret that belongs to no repository.
    pub repo: Option<RepoId>,
    /// The name that the encryption is bound to: the repository's first name, or a fixed name.
    pub name: &'a str,
    pub purpose: Purpose<'a>,
    pub sealed: &'a Sealed,
}

/// Iterates over all encrypted values in the state: job, environment and webhook secrets, git credentials,
/// forge tokens, and the secrets of notification rules, connections, people and name prefixes.
pub fn stored_secrets(state: &ClusterState) -> impl Iterator<Item = StoredSecret<'_>> {
    let job_secrets = state.secrets.iter().filter_map(|((repo, secret), sealed)| {
        let name = state.repos.get(repo)?.sealing_name();
        Some(StoredSecret { repo: Some(*repo), name, purpose: Purpose::Jobs(secret), sealed })
    });
    let environment_secrets =
        state.environment_secrets.iter().filter_map(|((repo, environment, secret), sealed)| {
            let name = state.repos.get(repo)?.sealing_name();
            Some(StoredSecret {
                repo: Some(*repo),
                name,
                purpose: Purpose::Environment(environment, secret),
                sealed,
            })
        });
    let notification_secrets =
        state.rules.iter().filter_map(|(name, record)| rule_secrets(name, &record.rule.target)).flatten();
    state
        .repos
        .iter()
        .flat_map(|(id, repo)| repository_secrets(*id, repo))
        .chain(job_secrets)
        .chain(environment_secrets)
        .chain(notification_secrets)
        .chain(cluster_secrets(state))
}

fn cluster_secrets(state: &ClusterState) -> impl Iterator<Item = StoredSecret<'_>> {
    let connections =
        state.connections.iter().map(|(name, one)| (Purpose::Connection(name), &one.settings.secrets));
    let people = state
        .people
        .iter()
        .map(|(_, one)| (Purpose::Person(&one.connection, &one.subject), &one.credentials));
    let prefixes = state
        .prefix_secrets
        .iter()
        .map(|((prefix, name), one)| (Purpose::Prefix(state.sealing_prefix(prefix, name), name), &one.value));
    let keys = state.identity_keys.iter().map(|(_, one)| (Purpose::IdentityKey, &one.key.private));
    let keys = keys.chain(state.signing_provenance_key().map(|key| (Purpose::ProvenanceKey, &key.private)));
    let settings = state.stored_config.iter().filter_map(|(name, stored)| match stored {
        domain::settings::StoredValue::Secret(sealed) => Some((Purpose::Setting(name), sealed)),
        domain::settings::StoredValue::Plain(_) => None,
    });
    let all = connections
        .chain(people)
        .chain(prefixes)
        .chain(keys)
        .chain(settings)
        .filter(|(_, sealed)| !sealed.is_empty());
    all.map(|(purpose, sealed)| StoredSecret { repo: None, name: CLUSTER_SCOPE, purpose, sealed })
}

fn rule_secrets<'a>(rule: &'a str, target: &'a NotificationTarget) -> Option<[StoredSecret<'a>; 2]> {
    let NotificationTarget::Webhook { url, secret, .. } = target else { return None };
    let both = [(Purpose::RuleUrl(rule), url), (Purpose::RuleSecret(rule), secret)];
    Some(both.map(|(purpose, sealed)| StoredSecret {
        repo: None,
        name: secrets::NOTIFICATION_RULES_SCOPE,
        purpose,
        sealed,
    }))
}

fn repository_secrets(id: RepoId, repo: &Repo) -> impl Iterator<Item = StoredSecret<'_>> {
    let clone = match &repo.access.clone {
        CloneCredential::Nobody => None,
        CloneCredential::Token(sealed) | CloneCredential::Key(sealed) => Some((Purpose::Fetching, sealed)),
    };
    let status = repo.access.status.as_ref().map(|status| (Purpose::Statuses, &status.token));
    let all = [Some((Purpose::Webhooks, &repo.webhook_secret)), clone, status];
    let name = repo.sealing_name();
    all.into_iter().flatten().map(move |(purpose, sealed)| StoredSecret {
        repo: Some(id),
        name,
        purpose,
        sealed,
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use domain::{EventKind, Reply, Sealed, Timestamp};
    use state_machine::{Apply, Command, Entry};

    use super::*;

    type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

    fn secrets(vault: &Vault, state: &ClusterState, repo: RepoId, event: &Event) -> SecretValues {
        JobSecrets::open(vault, state, repo, event, "ci.yml", None).repository
    }

    fn vault(key: &str) -> Result<Vault> {
        let file = tempfile::NamedTempFile::new()?;
        fs::write(file.path(), key.repeat(64))?;
        Ok(Vault::read(file.path())?)
    }

    #[test]
    fn jobs_get_their_repositorys_secrets_and_fork_jobs_get_none() -> Result {
        let vault = vault("a")?;
        let mut state = ClusterState::default();
        let mut index = 0;
        let mut apply = |command| {
            index += 1;
            state.apply(index, &Entry::new(Timestamp(1), command)).0
        };
        for (id, name) in [(1, "app"), (2, "other")] {
            let put = Command::from(state_machine::PutRepo {
                approve_forks: true,
                ..state_machine::PutRepo::new(
                    RepoId(id),
                    name.parse()?,
                    "https://example.com/x".to_owned(),
                    Sealed(vec![0].into()),
                )
            });
            assert!(matches!(apply(put), Reply::Repo { .. }));
        }
        for (repo, repo_name, name, value) in
            [(1, "app", "A", "1"), (1, "app", "B_2", "two\nlines"), (2, "other", "A", "not it")]
        {
            let value = Sealed(vault.seal(repo_name, Purpose::Jobs(name), value)?.into());
            let put =
                Command::from(state_machine::PutSecret { repo: RepoId(repo), name: name.to_owned(), value });
            assert_eq!(apply(put), Reply::Done);
        }
        let push = Event::new(EventKind::Push);
        let given = secrets(&vault, &state, RepoId(1), &push);
        let wanted = [("A", "1"), ("B_2", "two\nlines")].map(|(k, v)| (k.to_owned(), Ok(v.to_owned())));
        assert_eq!(given, BTreeMap::from(wanted));
        let fork = Event { from_fork: true, ..Event::new(EventKind::PullRequest) };
        assert!(secrets(&vault, &state, RepoId(1), &fork).is_empty());
        assert!(secrets(&vault, &state, RepoId(3), &push).is_empty());
        // A secret sealed with another key is missing, with the reason. The others are present.
        let other = self::vault("b")?;
        let value = Sealed(other.seal("app", Purpose::Jobs("A"), "new")?.into());
        let put = Command::from(state_machine::PutSecret { repo: RepoId(1), name: "A".to_owned(), value });
        state.apply(index + 1, &Entry::new(Timestamp(1), put));
        let given = secrets(&other, &state, RepoId(1), &push);
        assert_eq!(given["A"], Ok("new".to_owned()));
        let error = given["B_2"].clone().unwrap_err().to_string();
        assert!(error.contains("the secret B_2 of app") && error.contains("secrets.key_file"), "{error}");
        assert_eq!(stored_secrets(&state).count(), 5);
        Ok(())
    }
}
