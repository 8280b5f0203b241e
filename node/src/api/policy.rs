//! Reads and replaces the queue's policy.

use std::collections::BTreeSet;
use std::sync::Arc;

use domain::{ClusterState, Machine, Policy, PutPolicy, Reply};
use warp::http::StatusCode;

use super::auth::Caller;
use super::dto::{PolicyPut, QueuePolicy};
use super::problem::Problem;
use super::request::{self, Request};
use super::routes::Api;
use super::{Answer, json, scan, unexpected};

pub(super) fn get(api: &Api) -> Answer {
    json(StatusCode::OK, &QueuePolicy::of(api.store.state().policy()))
}

pub(super) async fn put(api: &Api, caller: &Caller, request: &mut Request) -> Answer {
    let body = request.bytes(api.http.max_body_bytes, api.http.body_timeout()).await?;
    // serde would take `[]` for an empty policy, which removes all limits.
    if !body.trim_ascii_start().starts_with(b"{") {
        return Err(Problem::invalid("body", "expected a JSON object"));
    }
    let wanted: QueuePolicy = request::json(&body)?;
    let policy = Arc::new(wanted.checked().map_err(|why| Problem::invalid("policy", why))?);
    let command = PutPolicy { policy: Arc::clone(&policy) };
    let warn = move |state: &ClusterState| {
        [unmatched(state, &policy), too_large(state, &policy), zero_limits(&policy)].concat()
    };
    let warnings = scan(&api.store.state(), warn).await?;
    match api.change(caller, command.into()).await? {
        Reply::Done => json(StatusCode::OK, &PolicyPut { warnings }),
        other => Err(unexpected(other)),
    }
}

/// Finds names that may be misspelled. They are allowed, because repositories and nodes may come later.
fn unmatched(state: &ClusterState, policy: &Policy) -> Vec<String> {
    let repos: BTreeSet<_> = state.repo_names.iter().map(|(name, _)| name.as_str()).collect();
    let labels: BTreeSet<_> = state.nodes.iter().flat_map(|(_, node)| node.labels.iter()).collect();
    let pools: BTreeSet<_> = state.nodes.iter().map(|(id, _)| &state.traits_of(*id).pool).collect();
    let matches = |pattern: &str| match pattern.strip_suffix('*') {
        Some(start) => repos.range(start..).next().is_some_and(|name| name.starts_with(start)),
        None => repos.contains(pattern),
    };
    let mut warnings = Vec::new();
    for name in policy.repos.keys().filter(|name| !matches(name.as_str())) {
        warnings.push(format!("repos: no repository is named \"{name}\""));
    }
    for (name, group) in &policy.groups {
        for pattern in group.repos.iter().filter(|pattern| !matches(pattern)) {
            warnings.push(format!("groups.{name}.repos: no repository matches {pattern:?}"));
        }
    }
    for label in policy.labels.keys().filter(|label| !labels.contains(&***label)) {
        warnings.push(format!("labels: no node has the label {label:?}"));
    }
    for pool in policy.pools.keys().filter(|pool| !pools.contains(pool)) {
        warnings.push(format!("pools: no node is in the pool {pool:?}"));
    }
    warnings
}

/// Finds sizes whose jobs would wait for a larger node.
fn too_large(state: &ClusterState, policy: &Policy) -> Vec<String> {
    let fits = |machine: &Machine| {
        let mut all = state.nodes.iter().map(|(_, node)| node.capacity.resources);
        all.any(|has| {
            machine.cpu_millis <= Some(has.cpu_millis) && machine.memory_mib <= Some(has.memory_mib)
        })
    };
    let tables =
        policy.machines.tables().filter(|(_, machine)| **machine != Machine::default() && !fits(machine));
    tables.map(|(table, _)| format!("{table}: no node has that many CPUs and that much memory")).collect()
}

/// In many other systems, 0 means no limit.
fn zero_limits(policy: &Policy) -> Vec<String> {
    let fixed =
        [("cluster", policy.cluster), ("defaults", policy.defaults.limits), ("ad_hoc", policy.ad_hoc.limits)];
    let tables = (fixed.into_iter().map(|(name, limits)| (name.to_owned(), limits)))
        .chain(policy.repos.iter().map(|(name, repo)| (format!("repos.\"{name}\""), repo.limits)))
        .chain(policy.groups.iter().map(|(name, group)| (format!("groups.{name}"), group.allowance.limits)))
        .chain(policy.labels.iter().map(|(name, limits)| (format!("labels.{name:?}"), *limits)));
    let mut warnings = Vec::new();
    for (table, limits) in tables {
        for (key, limit) in [("jobs_at_once", limits.jobs_at_once), ("open_jobs", limits.open_jobs)] {
            if limit == Some(0) {
                warnings.push(format!("{table}.{key} is 0, which allows no job; for no limit, leave it out"));
            }
        }
    }
    warnings
}
