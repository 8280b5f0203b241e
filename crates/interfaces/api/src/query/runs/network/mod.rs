//! Reads the hosts that jobs have contacted (docs/reference/network-record.md).

mod new_hosts;
pub(crate) mod proposal;
mod proposal_runs;
mod views;

use std::net::IpAddr;

use domain::{AttemptId, HostRule, RepoId, RunId, Timestamp, TrustLevel, host_with_port, is_host_name};
use history::{Condition, RunSearch};

use super::RunQueries;
pub(crate) use views::HostSearch;

const DAY_MILLIS: u64 = 24 * 3600 * 1000;

/// Returns None unless `host` is one name or address. A job can send any text as a name, even a wildcard.
fn exact_rule(host: &str, port: u16) -> Option<HostRule> {
    let is_exact = is_host_name(host) || host.parse::<IpAddr>().is_ok();
    host_with_port(host, port).parse().ok().filter(|_| is_exact)
}

/// Includes snapshot runs and warm-ups, which download what later jobs take from caches.
fn protected_runs(repo: RepoId, limit: usize, days: u64, end: Timestamp) -> RunSearch {
    let start = Timestamp(end.0.saturating_sub(days * DAY_MILLIS));
    RunSearch { has_side_runs: true, ..RunSearch::in_repo(repo, limit) }
        .with(Condition::ProtectedRef)
        .since(Some(RunId::from_parts(start, 0)))
}

impl RunQueries {
    /// Returns whether only the code of a protected ref has chosen the attempt's hosts.
    fn has_kept_trust(&self, id: AttemptId) -> bool {
        self.state.attempt_trust(id) == Some(TrustLevel::ProtectedRef) && !self.state.was_entered(id)
    }
}
