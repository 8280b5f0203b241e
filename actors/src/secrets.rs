//! Opens the secrets of repositories and selects those that a job gets.
//!
//! Must not depend on how steps receive secrets, or how secrets are masked.

use std::collections::{BTreeMap, BTreeSet};

use domain::{CloneAs, ClusterState, Event, JobId, Repo, RepoId, Resource, Sealed, SecretLimits, Target};

use vault::{Purpose, Unopened, Vault};

/// Why a job lacks a secret. The message never contains the secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unavailable {
    #[error("failed to open the secret {name} of {repo}: {source}")]
    Sealed {
        name: String,
        /// The repository's name.
        repo: String,
        source: Unopened,
    },
    #[error("failed to get a token for the job: {0}")]
    Token(String),
}

/// Secrets by name: the value of each, or why it could not be opened.
pub type Opened = BTreeMap<String, Result<String, Unavailable>>;

#[derive(Debug, Clone, Default)]
pub struct JobSecrets {
    pub repository: Opened,
    /// Secrets of the environment that the job is approved for.
    pub environment: Opened,
    /// Names of the secrets whose limits exclude the run.
    pub excluded: BTreeSet<String>,
}

impl JobSecrets {
    /// All secrets. Those of the environment replace those of the repository with the same name.
    #[must_use]
    pub fn all(&self) -> Opened {
        let mut all = self.repository.clone();
        all.extend(self.environment.clone());
        all
    }

    /// The secrets for a job of this event, workflow file and environment. None if the repository is gone.
    #[must_use]
    pub fn open(
        vault: &Vault,
        state: &ClusterState,
        repo: RepoId,
        (event, path): (&Event, &str),
        environment: Option<&str>,
    ) -> Self {
        let mut found = Self::default();
        let Some(record) = state.repos.get(&repo).filter(|_| event.may_use(Resource::Secrets)) else {
            return found;
        };
        let environment = environment.map(str::to_lowercase);
        let of_repository = state.secrets_of(repo).map(|secret| (None, secret));
        let of_environment = environment.iter().flat_map(|name| {
            state.secrets_of_environment(repo, name).map(move |secret| (Some(name.as_str()), secret))
        });
        for (environment, (name, sealed)) in of_repository.chain(of_environment) {
            if state
                .limits_of_secret(repo, environment, name)
                .is_some_and(|limits| !admits(limits, event, path))
            {
                // A secret of the environment hides that of the repository even then.
                found.repository.remove(name);
                found.excluded.insert(name.to_owned());
                continue;
            }
            found.excluded.remove(name);
            let (purpose, opened) = match environment {
                None => (Purpose::Jobs(name), &mut found.repository),
                Some(environment) => (Purpose::Environment(environment, name), &mut found.environment),
            };
            let of = record.name.as_str();
            let unavailable =
                |source| Unavailable::Sealed { name: name.to_owned(), repo: of.to_owned(), source };
            opened.insert(name.to_owned(), vault.open(of, purpose, &sealed.0).map_err(unavailable));
        }
        found
    }
}

fn admits(SecretLimits { refs, events, workflows }: &SecretLimits, event: &Event, path: &str) -> bool {
    event.is_on(refs)
        && (events.is_empty() || events.contains(&event.kind))
        && (workflows.is_empty() || workflows.iter().any(|wanted| workflow::is_at(path, wanted)))
}

#[must_use]
pub fn of_job(
    vault: &Vault,
    state: &ClusterState,
    (repo, job): (RepoId, JobId),
    event: &Event,
) -> JobSecrets {
    let path = state.runs.get(&job.run).map_or("", |run| &run.path);
    JobSecrets::open(vault, state, repo, (event, path), state.granted_environment(job))
}

/// A secret as it is stored: sealed.
#[derive(Debug, Clone, Copy)]
pub struct Kept<'a> {
    /// None for a secret of a notification rule.
    pub repo: Option<RepoId>,
    /// The name that it was sealed for.
    pub name: &'a str,
    pub purpose: Purpose<'a>,
    pub sealed: &'a Sealed,
}

/// All sealed values in the state: secrets of jobs and environments, of webhooks, for git servers, for
/// forges and of notification rules.
pub fn kept(state: &ClusterState) -> impl Iterator<Item = Kept<'_>> {
    let of_jobs = state.secrets.iter().filter_map(|((repo, secret), sealed)| {
        let name = state.repos.get(repo)?.name.as_str();
        Some(Kept { repo: Some(*repo), name, purpose: Purpose::Jobs(secret), sealed })
    });
    let of_environments =
        state.environment_secrets.iter().filter_map(|((repo, environment, secret), sealed)| {
            let name = state.repos.get(repo)?.name.as_str();
            Some(Kept { repo: Some(*repo), name, purpose: Purpose::Environment(environment, secret), sealed })
        });
    let of_rules =
        state.rules.iter().filter_map(|(name, record)| of_rule(name, &record.rule.target)).flatten();
    state
        .repos
        .iter()
        .flat_map(|(id, repo)| of_record(*id, repo))
        .chain(of_jobs)
        .chain(of_environments)
        .chain(of_rules)
}

fn of_rule<'a>(rule: &'a str, target: &'a Target) -> Option<[Kept<'a>; 2]> {
    let Target::Webhook { url, secret, .. } = target else { return None };
    let both = [(Purpose::RuleUrl(rule), url), (Purpose::RuleSecret(rule), secret)];
    Some(both.map(|(purpose, sealed)| Kept { repo: None, name: vault::RULES, purpose, sealed }))
}

fn of_record(id: RepoId, repo: &Repo) -> impl Iterator<Item = Kept<'_>> {
    let clone = match &repo.access.clone {
        CloneAs::Nobody => None,
        CloneAs::Token(sealed) | CloneAs::Key(sealed) => Some((Purpose::Fetching, sealed)),
    };
    let status = repo.access.status.as_ref().map(|status| (Purpose::Statuses, &status.token));
    let all = [Some((Purpose::Webhooks, &repo.webhook_secret)), clone, status];
    let name = repo.name.as_str();
    all.into_iter().flatten().map(move |(purpose, sealed)| Kept { repo: Some(id), name, purpose, sealed })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use domain::{Access, Command, Entry, EventKind, Labels, Reply, Sealed, Timestamp};

    use super::*;

    type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

    fn secrets(vault: &Vault, state: &ClusterState, repo: RepoId, event: &Event) -> Opened {
        JobSecrets::open(vault, state, repo, (event, "ci.yml"), None).repository
    }

    fn vault(key: &str) -> Result<Vault> {
        let file = tempfile::NamedTempFile::new()?;
        fs::write(file.path(), key.repeat(64))?;
        Ok(Vault::read(file.path())?)
    }

    #[test]
    fn jobs_get_their_repositorys_secrets_and_fork_jobs_get_none() -> Result {
        let (vault, mut state) = (vault("a")?, ClusterState::default());
        let mut index = 0;
        let mut apply = |command| {
            index += 1;
            state.apply(index, &Entry::new(Timestamp(1), command)).0
        };
        for (id, name) in [(1, "app"), (2, "other")] {
            let put = Command::PutRepo {
                id: RepoId(id),
                name: name.parse()?,
                clone_url: "https://example.com/x".to_owned(),
                webhook_secret: Sealed(vec![0].into()),
                labels: Labels::default(),
                access: Access::default(),
                approve_forks: true,
                docker: false.into(),
                shares_actions: false.into(),
                public_badges: false.into(),
                over: None,
                checks: Default::default(),
                trust: Default::default(),
                renamed: false.into(),
            };
            assert!(matches!(apply(put), Reply::Repo { .. }));
        }
        for (repo, of, name, value) in
            [(1, "app", "A", "1"), (1, "app", "B_2", "two\nlines"), (2, "other", "A", "not it")]
        {
            let value = Sealed(vault.seal(of, Purpose::Jobs(name), value)?.into());
            let put = Command::PutSecret { repo: RepoId(repo), name: name.to_owned(), value };
            assert_eq!(apply(put), Reply::Done);
        }
        let push = Event::of(EventKind::Push);
        let given = secrets(&vault, &state, RepoId(1), &push);
        let wanted = [("A", "1"), ("B_2", "two\nlines")].map(|(k, v)| (k.to_owned(), Ok(v.to_owned())));
        assert_eq!(given, BTreeMap::from(wanted));
        let fork = Event { from_fork: true, ..Event::of(EventKind::PullRequest) };
        assert!(secrets(&vault, &state, RepoId(1), &fork).is_empty());
        assert!(secrets(&vault, &state, RepoId(3), &push).is_empty());
        // A secret sealed with another key is missing, with the reason. The others are present.
        let other = self::vault("b")?;
        let value = Sealed(other.seal("app", Purpose::Jobs("A"), "new")?.into());
        let put = Command::PutSecret { repo: RepoId(1), name: "A".to_owned(), value };
        state.apply(index + 1, &Entry::new(Timestamp(1), put));
        let given = secrets(&other, &state, RepoId(1), &push);
        assert_eq!(given["A"], Ok("new".to_owned()));
        let error = given["B_2"].clone().unwrap_err().to_string();
        assert!(error.contains("the secret B_2 of app") && error.contains("secrets.key_file"), "{error}");
        assert_eq!(kept(&state).count(), 5);
        Ok(())
    }
}
