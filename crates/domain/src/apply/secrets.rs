//! Secrets of repositories. They are already sealed when they arrive here.

use serde::{Deserialize, Serialize};

use super::secret_limits::limits_key;
use super::{ApplyCommand, ApplyContext, ApplyResult, invalid, not_found};
use crate::{Authority, Refusal, Reply, RepoId, Right, Sealed, Subject, limits, shared_str};

/// Adds a secret to a repository, or changes its value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutSecret {
    pub repo: RepoId,
    /// Upper-case letters, digits and `_`. Must not start with a digit.
    pub name: String,
    pub value: Sealed,
}

impl ApplyCommand for PutSecret {
    const ADDS_WORK: bool = true;

    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Repo(self.repo))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { repo, ref name, ref value } = *self;
        if !context.state.repos.contains(&repo) {
            return Err(not_found("repository", repo));
        }
        check_name(name)?;
        if value.0.len() > limits::MAX_SEALED_BYTES {
            let why =
                format!("{} bytes when sealed, the limit is {}", value.0.len(), limits::MAX_SEALED_BYTES);
            return Err(invalid("value", why));
        }
        let id = (repo, shared_str(name));
        let count = context.state.secrets_of(repo).count();
        if count >= limits::MAX_SECRETS && !context.state.secrets.contains(&id) {
            return Err(invalid("name", format!("there are {count} secrets, which is the limit")));
        }
        context.state.secrets.insert(id, value.clone());
        Ok(Reply::Done)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveSecret {
    pub repo: RepoId,
    pub name: String,
}

impl ApplyCommand for RemoveSecret {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Repo(self.repo))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { repo, ref name } = *self;
        let gone = context.state.secrets.remove(&(repo, shared_str(name)));
        context.state.secret_limits.remove(&limits_key(repo, None, name));
        gone.map(|_| Reply::Done).ok_or_else(|| not_found("secret", name))
    }
}

/// Refuses a name that no secret or variable can have.
pub(super) fn check_name(name: &str) -> Result<(), Refusal> {
    let fine = |(place, c): (usize, char)| match c {
        'A'..='Z' | '_' => true,
        '0'..='9' => place > 0,
        _ => false,
    };
    if (1..=255).contains(&name.len()) && name.chars().enumerate().all(fine) {
        return Ok(());
    }
    Err(invalid("name", "1 to 255 upper-case letters, digits and _ are allowed, not first a digit"))
}

impl ApplyContext<'_> {
    pub(super) fn forget_secrets(&mut self, repo: RepoId) {
        let names: Vec<_> = self.state.secrets_of(repo).map(|(name, _)| shared_str(name)).collect();
        for name in names {
            self.state.secret_limits.remove(&limits_key(repo, None, &name));
            self.state.secrets.remove(&(repo, name));
        }
    }
}

impl crate::ClusterState {
    /// Returns a repository's secrets, sorted by name.
    pub fn secrets_of(&self, repo: RepoId) -> impl Iterator<Item = (&str, &Sealed)> {
        let all = self.secrets.range((repo, shared_str(""))..);
        all.take_while(move |((of, _), _)| *of == repo).map(|((_, name), value)| (&**name, value))
    }
}
