//! Migrates the state when the cluster agrees on a later release. All steps are part of that one entry, so a crash
//! leaves the state either before or after them.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::replay::DefaultsChange;
use cluster_state::{ClusterState, audited_changes};
use domain::replay::Preset;
use domain::{Actor, Allowance, AuditRecord, Capability, Fence, Policy, Release, RepoGroup, TrustLevel};

use super::warm_ups::end_warm_ups_of_whole_jobs;
use crate::apply::ApplyContext;
use crate::apply::copies::index_existing_blobs;
use crate::apply::latest_results::start_ref_verdicts;
use crate::apply::marks::mark_running_attempts;
use crate::apply::policy::refresh_scopes;
use crate::apply::ref_histories::start_ref_histories;
use crate::apply::run_numbers::start_workflow_run_numbers;

pub(in crate::apply) fn upgrade(context: &mut ApplyContext<'_>, to: Release) {
    let state = &mut *context.state;
    let before = state.clone();
    let gains = |capability| !before.release.has(capability) && to.has(capability);
    state.release = to;

    if gains(Capability::BlobCopies) {
        if to.has(Capability::Presets) && before.is_new() {
            state.recorded_defaults.insert((), Preset::newest_in(to));
        }
        start_workflow_run_numbers(state);
        index_existing_blobs(state);
    }
    if gains(Capability::RefHistory) {
        start_ref_histories(state);
    }
    if gains(Capability::RefVerdicts) {
        start_ref_verdicts(state);
    }
    if gains(Capability::StrictPresets) {
        keep_behaviour_of(state, before.release);
    }
    if gains(Capability::StrictShadows) {
        state.refresh_needed_releases();
    }
    if gains(Capability::OneBehaviour) {
        state.migrate_defaults(context.fence);
        audit_migration(state, &before, context.fence);
    }
    if gains(Capability::Marks) {
        mark_running_attempts(state);
    }
    if gains(Capability::HiddenWork) {
        mark_hidden_work(state);
        end_warm_ups_of_whole_jobs(context);
    }
    if gains(Capability::StrictPatterns) && !before.policy().runs_on.is_empty() {
        let changed = context.state.map_waiting_jobs();
        context.state.recount_scopes();
        changed.into_iter().for_each(|job| context.queue_waiting_statuses(job));
        context.end_queued_with_missing_labels();
    }

    if gains(Capability::MachineTrust) {
        // Earlier releases have trusted every pool.
        for (pool, _) in before.pools.iter() {
            context.follow_pool_trust(pool, TrustLevel::ProtectedRef);
        }
    }
}

fn mark_hidden_work(state: &mut ClusterState) {
    let before = state.clone();
    let open = before.runs.iter().filter(|(id, run)| run.open_jobs > 0 && before.is_hidden_work(**id));
    for (id, _) in open.flat_map(|(run, _)| before.jobs_of(*run)) {
        state.jobs.update(&id, |job| *Arc::make_mut(&mut job.kind).is_hidden = true);
        state.reservations.remove(&id);
    }
    state.recount_scopes();
}

/// Writes one record for all repositories, because an entry can have only one. Its target is not shortened, so that
/// it names each of them.
fn audit_migration(state: &mut ClusterState, before: &ClusterState, fence: Fence) {
    let mut names_by_change: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for change in before.defaults_to_migrate() {
        names_by_change.entry(change.to_string()).or_default().push(change.subject().to_owned());
    }
    if names_by_change.is_empty() {
        return;
    }

    let parts: Vec<_> =
        names_by_change.iter().map(|(change, names)| format!("{} {change}", names.join(", "))).collect();
    let record = AuditRecord {
        at: state.now,
        actor: Actor { name: "upgrade".into(), ..Actor::default() },
        action: "defaults.migrate".into(),
        repo: None,
        // The empty prefix lets a search for any repository find the record.
        prefix: Some("".into()),
        target: format!("{}. {}", parts.join(". "), DefaultsChange::ADVICE).into(),
        refusal: None,
        details: audited_changes(before, state).into(),
    };
    state.audit.insert(fence.0, Arc::new(record));
}

/// Records what the editions do not say about a release before 0.5 (docs/adr/0051).
fn keep_behaviour_of(state: &mut ClusterState, release: Release) {
    let of_cluster = state.preset();
    if of_cluster.release() < release {
        state.recorded_kept_release.insert((), release);
    }
    state.repos.update_all(|repo| {
        if repo.preset().min(of_cluster).release() < release {
            repo.kept_release = Some(release).into();
        }
    });
    // Release 0.1 had one queue, in the order of priority. A new cluster also begins there, but has no repository.
    if !release.has(Capability::QueuePolicy) && !state.repos.is_empty() && state.stored_policy.is_empty() {
        let all = RepoGroup { repos: vec!["*".to_owned()], allowance: Allowance::default() };
        let policy =
            Policy { aging_seconds: 24 * 3600, groups: [("all".into(), all)].into(), ..Policy::default() };
        state.stored_policy.insert((), Arc::new(policy));
        refresh_scopes(state);
    }
}
