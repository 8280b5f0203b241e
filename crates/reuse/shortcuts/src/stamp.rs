//! Keeps a job from work that is too old, or was done with other secrets or allow-lists.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster_state::JobView;
use domain::{AttemptId, NetworkRules, Timestamp};
use job_context::job_secrets::JobSecrets;
use sha2::{Digest, Sha256};

use super::rule::Denial;

/// A part of the name of all that a job keeps. Only a job with the same stamp finds it. A stamp reveals no secret.
///
/// Jobs add to the layers, objects and tools that they got, and keep them again, so the time of saving says nothing about
/// their age. The stamp therefore changes once in each lifetime, and nothing passes from one period to the next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stamp(pub String);

impl Stamp {
    /// `secrets` are those that the job can read. `has_identity` says whether it asks for identity tokens.
    pub fn for_attempt(
        state: &JobView,
        attempt: AttemptId,
        lifetime: Duration,
        secrets: &JobSecrets,
        has_identity: bool,
    ) -> Result<Self, Denial> {
        let run = state.runs().get(&attempt.job.run).ok_or(Denial::NoRepository)?;
        let repo = run.repo.and_then(|repo| state.repos().get(&repo)).ok_or(Denial::NoRepository)?;
        let began = state.attempts().get(&attempt).map_or(state.now(), |attempt| attempt.placed_at);
        // What an identity token opens usually depends on the ref.
        let identity = if has_identity { run.event.git_ref.as_str() } else { "" };
        // A run in shadow has no identity, and real runs must not get the tools that it has installed.
        let identity = if state.isolates_shadow(&run.event) { "shadow" } else { identity };
        Ok(Self::new(period_start(repo.created_at, began, lifetime), secrets, identity))
    }

    pub fn new(period_start: i128, secrets: &JobSecrets, identity: &str) -> Self {
        let mut hash = Sha256::new_with_prefix(format!("{period_start}\0{identity}\0"));
        for version in secrets.all().keys().filter_map(|name| secrets.versions.get(name)) {
            hash.update(version);
        }
        Self(hex::encode(&hash.finalize()[..12]))
    }

    /// Returns the stamp for a job with these rules.
    pub fn under(self, rules: &NetworkRules) -> Self {
        let Some(hosts) = allowed_hosts(rules) else { return self };
        Self(hex::encode(&Sha256::digest(format!("{}\0{hosts}", self.0))[..12]))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Describes the lists that block, whoever has set them. None if there are none.
///
/// The rule against private addresses does not count, because forks are meant to start from what their base has kept.
pub fn allowed_hosts(rules: &NetworkRules) -> Option<String> {
    let lists = rules.blocking().filter(|rule| !rule.allows_public());
    let lines = BTreeSet::from_iter(
        lists.map(|rule| Vec::from_iter(rule.list.hosts.iter().map(ToString::to_string)).join(" ")),
    );
    (!lines.is_empty()).then(|| Vec::from_iter(lines).join("\n"))
}

/// Periods count from the repository's registration, so that not all repositories start empty at once.
pub fn period_start(registered: Timestamp, now: Timestamp, lifetime: Duration) -> i128 {
    let now = i128::from(now.0);
    now - (now - i128::from(registered.0)).rem_euclid(lifetime.as_millis().max(1) as i128)
}

/// A snapshot needs no stamp, because it is built in one go, without secrets or shortcuts. One from far in the future was
/// dated by a wrong clock.
pub fn is_expired(made: Timestamp, now: Timestamp, lifetime: Duration) -> bool {
    Duration::from_millis(now.0.abs_diff(made.0)) >= lifetime
}
