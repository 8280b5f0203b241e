//! Seals secrets again with another key.

use serde::{Deserialize, Serialize};

use super::later::Later;
use super::{Answer, Applying, not_found};
use crate::{Authority, CloneAs, Release, Reply, Repo, RepoId, Sealed};

/// Replaces a sealed secret of a repository with the same secret under another key. Changes nothing if the
/// secret was changed or removed meanwhile.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reseal {
    /// The repository that the secret belongs to. The secret may be a named one, or the credential for the
    /// repository's webhooks, forge or git server.
    pub repo: RepoId,
    /// The old sealed bytes. They identify the secret, because no two secrets are sealed to the same bytes.
    pub was: Sealed,
    /// The new sealed bytes.
    pub now: Sealed,
}

impl Later for Reseal {
    fn since(&self) -> Release {
        Release { major: 0, minor: 2 }
    }

    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, applying: &mut Applying<'_>) -> Answer {
        let state = &mut applying.state;
        let replace = |sealed: &mut Sealed| {
            if *sealed == self.was {
                sealed.clone_from(&self.now);
            }
        };
        let known = state.repos.update(&self.repo, |repo| repo.sealed_mut().for_each(replace));
        known.ok_or_else(|| not_found("repository", self.repo))?;
        let name =
            state.secrets_of(self.repo).find(|(_, value)| **value == self.was).map(|(name, _)| name.into());
        if let Some(name) = name {
            state.secrets.insert((self.repo, name), self.now.clone());
        }
        let all = state.environment_secrets.range((self.repo, "".into(), "".into())..);
        let of_environment = all
            .take_while(|(id, _)| id.0 == self.repo)
            .find(|(_, value)| **value == self.was)
            .map(|(id, _)| id.clone());
        if let Some(id) = of_environment {
            state.environment_secrets.insert(id, self.now.clone());
        }
        Ok(Reply::Done)
    }
}

impl Repo {
    /// All sealed values in the repository's record.
    fn sealed_mut(&mut self) -> impl Iterator<Item = &mut Sealed> {
        let clone = match &mut self.access.clone {
            CloneAs::Nobody => None,
            CloneAs::Token(sealed) | CloneAs::Key(sealed) => Some(sealed),
        };
        let status = self.access.status.as_mut().map(|status| &mut status.token);
        [Some(&mut self.webhook_secret), clone, status].into_iter().flatten()
    }
}
