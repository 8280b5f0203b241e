//! Seals secrets again with another key.

use std::sync::Arc;

use cluster_state::ValueScope;
use domain::{NotificationTarget, Reply, RepoId, Sealed, not_found};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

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
        let own = state.secrets_in(&ValueScope::Repo(self.repo));
        let name = own.iter().find(|secret| *secret.value == self.old).map(|secret| secret.name.into());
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

/// Like [`Reseal`], for a secret of a notification rule, connection, person or name prefix.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResealShared {
    pub old: Sealed,
    pub new: Sealed,
}

impl ApplyCommand for ResealShared {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { old, new } = self;
        let before = context.state.clone();
        let state = &mut *context.state;
        for (name, record) in before.rules.iter() {
            if matches!(&record.rule.target, NotificationTarget::Webhook { url, secret, .. } if url == old || secret == old)
            {
                state.rules.update(name, |record| {
                    if let NotificationTarget::Webhook { url, secret, .. } = &mut record.rule.target {
                        let sealed = if url == old { url } else { secret };
                        sealed.clone_from(new);
                    }
                });
            }
        }
        for (name, _) in before.connections.iter().filter(|(_, one)| one.settings.secrets == *old) {
            state.connections.update(name, |one| Arc::make_mut(&mut one.settings).secrets = new.clone());
        }
        let secret = |sealed: &Sealed| domain::settings::StoredValue::Secret(sealed.clone());
        for (name, _) in before.stored_config.iter().filter(|(_, stored)| **stored == secret(old)) {
            state.stored_config.insert(name.clone(), secret(new));
        }
        for (id, _) in before.people.iter().filter(|(_, person)| person.credentials == *old) {
            state.people.update(id, |person| person.credentials = new.clone());
        }
        for (position, _) in before.identity_keys.iter().filter(|(_, one)| one.key.private == *old) {
            state.identity_keys.update(position, |one| one.key.private = new.clone());
        }
        for (position, _) in before.provenance_keys.iter().filter(|(_, key)| key.private == *old) {
            state.provenance_keys.update(position, |key| key.private = new.clone());
        }
        for (key, _) in before.prefix_secrets.iter().filter(|(_, secret)| secret.value == *old) {
            state.prefix_secrets.update(key, |secret| secret.value = new.clone());
        }
        Ok(Reply::Done)
    }
}
