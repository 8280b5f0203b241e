//! Seals secrets again with another key.

use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult, not_found};
use crate::{Authority, CloneCredential, Reply, Repo, RepoId, Sealed};

/// Replaces a sealed secret of a repository with the same secret under another key. Changes nothing if the
/// secret was changed or removed meanwhile.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reseal {
    /// The repository that the secret belongs to. The secret may be a named one, or the credential for the
    /// repository's webhooks, forge or git server.
    pub repo: RepoId,
    /// The current ciphertext. It identifies the secret, because no two secrets have the same ciphertext.
    pub old: Sealed,
    /// The same secret, encrypted with the other key.
    pub new: Sealed,
}

impl ApplyCommand for Reseal {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let state = &mut context.state;
        let replace = |sealed: &mut Sealed| {
            if *sealed == self.old {
                sealed.clone_from(&self.new);
            }
        };
        let known = state.repos.update(&self.repo, |repo| repo.sealed_mut().for_each(replace));
        known.ok_or_else(|| not_found("repository", self.repo))?;
        let name =
            state.secrets_of(self.repo).find(|(_, value)| **value == self.old).map(|(name, _)| name.into());
        if let Some(name) = name {
            state.secrets.insert((self.repo, name), self.new.clone());
        }
        let all = state.environment_secrets.range((self.repo, "".into(), "".into())..);
        let of_environment = all
            .take_while(|(id, _)| id.0 == self.repo)
            .find(|(_, value)| **value == self.old)
            .map(|(id, _)| id.clone());
        if let Some(id) = of_environment {
            state.environment_secrets.insert(id, self.new.clone());
        }
        Ok(Reply::Done)
    }
}

impl Repo {
    /// Returns all sealed values in the repository's record.
    fn sealed_mut(&mut self) -> impl Iterator<Item = &mut Sealed> {
        let clone = match &mut self.access.clone {
            CloneCredential::Nobody => None,
            CloneCredential::Token(sealed) | CloneCredential::Key(sealed) => Some(sealed),
        };
        let status = self.access.status.as_mut().map(|status| &mut status.token);
        [Some(&mut self.webhook_secret), clone, status].into_iter().flatten()
    }
}
