//! What a job can fetch. Whatever a shortcut stores carries the rights of the job that made it. Pure.

use std::collections::BTreeSet;

use domain::names::ANY;
use domain::{Event, NetworkRule, NetworkRules, Repo};
use job_context::job_secrets::JobSecrets;
use serde::{Deserialize, Serialize};

/// Stands for the job's own repository among its sources. No path of a repository has a space.
const OWN_REPOSITORY: &str = "own repository";

/// Reveals no secret. The manifest of a snapshot stores this, so do not reorder its fields.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rights {
    /// Patterns of the repositories whose private submodules and large files a checkout can fetch.
    sources: BTreeSet<String>,
    /// A digest of each sealed secret, and the subject of identity tokens.
    secrets: BTreeSet<String>,
    /// A line for each blocking rule that is in force, whoever has set it.
    network: BTreeSet<String>,
}

/// Why a job may not have what another has made.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum MissingRight {
    #[error("it was built with access to private submodules, which this job lacks")]
    Sources,
    #[error("it was built with secrets that this job lacks")]
    Secrets,
    #[error("it was built under other rules for the network")]
    Network,
}

impl Rights {
    /// Returns the rights of a job without secrets. `rules` are those that its node enforces.
    #[must_use]
    pub fn new(repo: &Repo, event: &Event, rules: &NetworkRules) -> Self {
        let sources = repo.credential_scope(event, OWN_REPOSITORY).into_iter().collect();
        Self { sources, ..Self::under(rules) }
    }

    /// Returns the rights of a job that has only its network.
    #[must_use]
    pub fn under(rules: &NetworkRules) -> Self {
        Self { network: rules.blocking().map(describe).collect(), ..Self::default() }
    }

    /// `secrets` are those that the job can read.
    #[must_use]
    pub fn with_secrets(mut self, secrets: &JobSecrets) -> Self {
        let names = secrets.all().into_keys();
        self.secrets.extend(names.filter_map(|name| secrets.versions.get(&name)).map(hex::encode));
        self
    }

    /// Jobs with the same `subject` get identity tokens that open the same doors.
    #[must_use]
    pub fn with_identity(mut self, subject: &str) -> Self {
        self.secrets.insert(format!("identity {subject}"));
        self
    }

    /// Returns the rights of work that has checked out no submodule and no large file.
    #[must_use]
    pub fn without_sources(self) -> Self {
        Self { sources: BTreeSet::new(), ..self }
    }

    /// Says whether this job could have made the same. The rules for the network must be equal, because an install that
    /// is refused one host may turn to another.
    pub fn check_covers(&self, made: &Self) -> Result<(), MissingRight> {
        if !self.sources.contains(ANY) && !made.sources.is_subset(&self.sources) {
            Err(MissingRight::Sources)
        } else if !made.secrets.is_subset(&self.secrets) {
            Err(MissingRight::Secrets)
        } else if made.network != self.network {
            Err(MissingRight::Network)
        } else {
            Ok(())
        }
    }

    /// Returns each right, after the name of its kind.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&'static str, &String)> {
        let kinds = [("source", &self.sources), ("secret", &self.secrets), ("network", &self.network)];
        kinds.into_iter().flat_map(|(kind, rights)| rights.iter().map(move |right| (kind, right)))
    }
}

fn describe(rule: &NetworkRule) -> String {
    let start = if rule.allows_public() { "public addresses and" } else { "only" };
    let hosts: BTreeSet<String> = rule.list.hosts.iter().map(ToString::to_string).collect();
    hosts.iter().fold(start.to_owned(), |line, host| format!("{line} {host}"))
}
