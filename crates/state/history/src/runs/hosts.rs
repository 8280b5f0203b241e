//! The hosts that the jobs of a run have contacted, as a search sees them.

use std::collections::BTreeSet;

use cluster_state::ClusterState;
use domain::{Attempt, AttemptId, HostRule, JobId, LogRemoval, RunId};
use rusqlite::Connection;
use rusqlite::functions::FunctionFlags;

/// Returns the attempts of a run, except those that a rerun has only taken over.
pub fn own_attempts(state: &ClusterState, run: RunId) -> impl Iterator<Item = (&AttemptId, &Attempt)> {
    let first = AttemptId { job: JobId { run, index: 0 }, number: 0 };
    let all = state.attempts.range(first..).take_while(move |(id, _)| id.job.run == run);
    all.filter(|(id, _)| !state.reused.contains(&id.job))
}

/// Returns whether an attempt that has ended may have contacted a host by which no search finds it.
#[must_use]
pub fn has_unknown_hosts(state: &ClusterState, id: AttemptId, attempt: &Attempt) -> bool {
    match attempt.network_record() {
        None => attempt.outcome.is_some() && attempt.started_at.0 > 0,
        Some(record) => {
            !record.gaps.is_empty()
                || record.has_masked_hosts()
                || state.deleted_logs.get(&id) == Some(&LogRemoval::Deleted)
        }
    }
}

pub(super) fn run_has_unknown_hosts(state: &ClusterState, run: RunId) -> bool {
    own_attempts(state, run).any(|(id, attempt)| has_unknown_hosts(state, *id, attempt))
}

pub(super) fn endpoints(state: &ClusterState, run: RunId) -> impl Iterator<Item = (&str, u16)> {
    own_attempts(state, run)
        .filter_map(|(_, attempt)| attempt.network_record())
        .flat_map(|one| one.endpoints())
}

/// Returns a line `HOST PORT` for each of the run's endpoints.
pub(super) fn host_text(state: &ClusterState, run: RunId) -> String {
    BTreeSet::from_iter(endpoints(state, run))
        .into_iter()
        .map(|(host, port)| format!("{host} {port}\n"))
        .collect()
}

/// Defines `has_host(TEXT, RULE)` for a [`host_text`], because SQL knows no ranges of addresses.
pub(crate) fn define_function(connection: &Connection) -> rusqlite::Result<()> {
    let flags = FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DETERMINISTIC;
    connection.create_scalar_function("has_host", 2, flags, |call| {
        let rule =
            call.get_or_create_aux(1, |value| value.as_str().unwrap_or_default().parse::<HostRule>())?;
        let text = call.get::<String>(0)?;
        let mut endpoints = text.lines().filter_map(|line| line.split_once(' '));
        Ok(endpoints.any(|(host, port)| rule.matches(host, port.parse().unwrap_or_default())))
    })
}
