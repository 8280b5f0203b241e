//! Applies commands, with one file for each family of commands. Deterministic in `(state, index, entry)`.
//!
//! Each command runs all its checks before it changes the state.

mod admission;
mod approvals;
mod artifacts;
mod attempts;
mod audit;
mod backups;
mod caches;
mod cancel_delivery;
mod cancellation;
mod changes;
mod closed_pull_requests;
mod cluster;
mod commit_outbox;
mod concurrency;
mod connections;
mod contacts;
mod context;
mod copies;
mod debug_runs;
mod decisions;
mod deletion;
mod deliveries;
mod deployments;
mod environment_rules;
mod environments;
mod expansions;
mod finishing;
mod flaky_tests;
mod groups;
mod hidden_work;
mod history;
mod identity_keys;
mod influences;
mod job_schedules;
mod jobs;
mod joining;
mod kept_downloads;
mod latest_results;
mod linked_repos;
mod logs;
mod lost_output;
mod machine_lessons;
mod machines;
mod marks;
mod members;
mod missing_labels;
mod move_refs;
mod network_lists;
mod node_properties;
mod nodes;
mod notification_rules;
mod notifications;
mod occupancy;
mod open_limits;
mod outbox;
mod own_tokens;
mod owner_renames;
mod partial_reruns;
mod pausing;
mod people;
mod personal_mail;
mod placements;
mod policy;
mod pools;
mod propagation;
mod provenance_keys;
mod pushers;
mod rebuilds;
mod reclaimed_memory;
mod ref_histories;
mod releases;
mod relieve_disk;
mod renames;
mod repeats;
mod replaced_runs;
mod replay;
mod repo_activity;
mod reports;
mod repos;
mod request_keys;
mod reruns;
mod resealing;
mod reservations;
mod restore;
mod retention;
mod retries;
mod reviews;
mod roles;
mod rollbacks;
mod run_number_gaps;
mod run_numbers;
mod run_order;
mod run_validation;
mod runner_images;
mod runs;
mod secret_keys;
mod secrets;
mod sessions;
mod set_time;
mod settings;
mod shadows;
mod shells;
mod side_runs;
mod snapshots;
mod statements;
mod stored_config;
mod tokens;
mod trials;
mod triggers;
mod usage;
mod value_scopes;
mod variables;
mod volumes;
mod warm_ups;
mod workers;
mod workflow_policies;

pub use approvals::*;
pub use artifacts::*;
pub use attempts::*;
pub use audit::*;
pub use backups::*;
pub use caches::*;
pub use cancel_delivery::*;
pub use cancellation::*;
pub use closed_pull_requests::*;
pub use cluster::*;
pub use commit_outbox::*;
pub use connections::*;
pub use contacts::*;
pub use copies::*;
pub use debug_runs::*;
pub use decisions::*;
pub use deletion::*;
pub use deliveries::*;
pub use deployments::*;
pub use environments::*;
pub use expansions::*;
pub use finishing::*;
pub use groups::*;
pub use hidden_work::*;
pub use history::*;
pub use identity_keys::*;
pub use influences::*;
pub use job_schedules::*;
pub use joining::*;
pub use kept_downloads::*;
pub use linked_repos::*;
pub use logs::*;
pub use lost_output::*;
pub use machines::*;
pub use members::*;
pub use missing_labels::*;
pub use move_refs::*;
pub use network_lists::*;
pub use node_properties::*;
pub use nodes::*;
pub use notification_rules::*;
pub use notifications::*;
pub use outbox::*;
pub use own_tokens::*;
pub use pausing::*;
pub use people::*;
pub use personal_mail::*;
pub use placements::*;
pub use policy::*;
pub use pools::*;
pub use provenance_keys::*;
pub use rebuilds::*;
pub use releases::*;
pub use relieve_disk::*;
pub use repeats::*;
pub use replay::*;
pub use repo_activity::*;
pub use reports::*;
pub use repos::*;
pub use reruns::*;
pub use resealing::*;
pub use reservations::*;
pub use restore::*;
pub use retention::*;
pub use retries::*;
pub use reviews::*;
pub use roles::*;
pub use rollbacks::*;
pub use run_number_gaps::*;
pub use run_numbers::*;
pub use run_order::*;
pub use runner_images::*;
pub use runs::*;
pub use secret_keys::*;
pub use secrets::*;
pub use sessions::*;
pub use set_time::*;
pub use settings::*;
pub use shadows::*;
pub use shells::*;
pub use statements::*;
pub use stored_config::*;
pub use tokens::*;
pub use trials::*;
pub use triggers::*;
pub use variables::*;
pub use volumes::*;
pub use workers::*;
pub use workflow_policies::*;

pub(crate) use context::{ApplyCommand, ApplyContext, ApplyResult};
use context::{changed_meanwhile, check_limit, truncate_reason};

use cluster_state::ClusterState;
use domain::{Change, Fence, LogIndex, Reply};
use restore::check_drill;

use crate::audit::{audit_record, store_audit_record};
use crate::authorization::recheck_token;
use crate::{Effect, Entry};

/// Maximum number of old keys that one entry removes, so that no entry is slow.
const KEYS_FORGOTTEN_PER_ENTRY: usize = 16;

/// Lets the state apply the entries of the Raft log.
pub trait Apply {
    /// Applies one committed entry. Deterministic in `(self, index, entry)`. Never fails: a command that
    /// cannot be done returns [`Reply::Refused`]. It then changes only the replicated time, the remembered
    /// keys and the audit log.
    fn apply(&mut self, index: LogIndex, entry: &Entry) -> (Reply, Vec<Effect>) {
        self.apply_with_changes(index, entry, &mut Vec::new())
    }

    /// Like [`Self::apply`], but also appends the changes to runs, jobs and nodes to `changes`.
    fn apply_with_changes(
        &mut self,
        index: LogIndex,
        entry: &Entry,
        changes: &mut Vec<Change>,
    ) -> (Reply, Vec<Effect>);
}

impl Apply for ClusterState {
    fn apply_with_changes(
        &mut self,
        index: LogIndex,
        entry: &Entry,
        changes: &mut Vec<Change>,
    ) -> (Reply, Vec<Effect>) {
        self.advance_time(index, entry.at);
        let fence = Fence(index);
        let by = *entry.by;
        let mut context = ApplyContext {
            state: self,
            fence,
            effects: Vec::new(),
            changes,
            runs_to_settle: Vec::new(),
            token: by,
        };
        context.forget_old_keys(KEYS_FORGOTTEN_PER_ENTRY);
        // Describe the entry first, because it may remove its own token or repository.
        let record = audit_record(context.state, entry);
        let allowed =
            recheck_token(context.state, entry).and_then(|()| check_drill(context.state, &entry.command));
        let reply = allowed.and_then(|()| entry.command.apply(&mut context)).unwrap_or_else(Reply::Refused);
        while let Some(run) = context.runs_to_settle.pop() {
            context.settle(run);
        }
        let effects = context.effects;
        if let Some(record) = record {
            store_audit_record(self, index, record, &reply);
        }
        (reply, effects)
    }
}
