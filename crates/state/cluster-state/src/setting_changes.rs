//! Finds the settings that differ between two states. So no command needs to know what it changes (docs/adr/0092).
//!
//! Audit records store the result, so a change to this file needs a capability.

use std::collections::BTreeSet;
use std::hash::Hash;
use std::sync::Arc;

use domain::limits::MAX_AUDITED_CHANGE_BYTES;
use domain::{
    AuditDetails, Environment, Fence, NamedScope, Repo, RepoId, RepoSettings, SettingChange, StoredSetting,
    Timestamp, split_rule_name,
};

use crate::{ClusterState, EnvironmentKey, Table};

/// Cost: O(changes), if one state was cloned from the other.
#[must_use]
pub fn setting_changes(before: &ClusterState, after: &ClusterState) -> Vec<SettingChange> {
    let mut comparison = Comparison { before, after, changes: Vec::new() };
    comparison.compare_cluster();
    comparison.compare_repos();
    comparison.compare_variables();
    comparison.compare_secrets();
    comparison.changes
}

/// Returns the changes that fit into an audit record, and counts the others.
#[must_use]
pub fn audited_changes(before: &ClusterState, after: &ClusterState) -> AuditDetails {
    let mut details = AuditDetails::default();
    let mut room = MAX_AUDITED_CHANGE_BYTES;
    for change in setting_changes(before, after).into_iter().map(without_variable_values) {
        match room.checked_sub(codec::encoded_len(&change).unwrap_or(u64::MAX)) {
            Some(rest) => {
                room = rest;
                details.changes.push(change);
            }
            None => details.omitted_changes += 1,
        }
    }
    details
}

/// People put credentials into variables by mistake, and nothing can be deleted from the audit log.
fn without_variable_values(mut change: SettingChange) -> SettingChange {
    for setting in change.old.iter_mut().chain(&mut change.new) {
        if let StoredSetting::Variable { value, .. } = setting {
            *value = Arc::default();
        }
    }
    change
}

struct Comparison<'a> {
    before: &'a ClusterState,
    after: &'a ClusterState,
    changes: Vec<SettingChange>,
}

impl Comparison<'_> {
    fn changed_keys<K: Ord + Clone + Hash, V: Clone + Hash + PartialEq>(
        &self,
        table: fn(&ClusterState) -> &Table<K, V>,
    ) -> BTreeSet<K> {
        let mut keys = BTreeSet::new();
        table(self.after).changes_since(table(self.before), |key, _, _| {
            keys.insert(key.clone());
        });
        keys
    }

    fn compare<K>(&mut self, keys: BTreeSet<K>, read: fn(&ClusterState, &K) -> Option<StoredSetting>) {
        for key in &keys {
            self.changes.extend(SettingChange::between(read(self.before, key), read(self.after, key)));
        }
    }

    fn compare_cluster(&mut self) {
        self.compare(self.changed_keys(|state| &state.recorded_defaults), |state, ()| {
            Some(StoredSetting::OldDefaults(state.preset()))
        });
        self.compare(self.changed_keys(|state| &state.stored_config), |state, name| {
            Some(StoredSetting::Config {
                name: Arc::clone(name),
                value: state.stored_config.get(name)?.clone(),
            })
        });
        self.compare(self.changed_keys(|state| &state.connections), |state, name| {
            let settings = Box::new((*state.connections.get(name)?.settings).clone());
            Some(StoredSetting::Connection { name: Arc::clone(name), settings })
        });
        self.compare(self.changed_keys(|state| &state.pools), |state, name| {
            Some(StoredSetting::Pool(Arc::clone(&state.pools.get(name)?.settings)))
        });
        self.compare(self.changed_keys(|state| &state.stored_policy), |state, ()| {
            Some(StoredSetting::QueuePolicy(state.stored_policy.get(&()).cloned().unwrap_or_default()))
        });
        self.compare(self.changed_keys(|state| &state.workflow_policies), |state, repos| {
            let policy = Arc::clone(state.workflow_policies.get(repos)?);
            Some(StoredSetting::WorkflowPolicy { repos: Arc::clone(repos), policy })
        });
        self.compare(self.changed_keys(|state| &state.network_lists), |state, target| {
            let list = Arc::clone(state.network_lists.get(target)?);
            Some(StoredSetting::NetworkList { target: target.clone(), list })
        });
        self.compare(self.changed_keys(|state| &state.roles), |state, key| {
            let grant = Arc::clone(state.roles.get(key)?);
            Some(StoredSetting::Role { who: state.principal_name(&key.0), role: key.1, grant })
        });
        self.compare(self.changed_keys(|state| &state.rules), |state, key| {
            let (owner, name) = split_rule_name(key);
            Some(StoredSetting::NotificationRule {
                repo: owner.and_then(|id| state.repos.get(&id)).map(|repo| repo.name.clone()),
                name: name.into(),
                rule: state.rules.get(key)?.rule.clone(),
            })
        });
    }

    fn compare_repos(&mut self) {
        let mut ids = self.changed_keys(|state| &state.repos);
        ids.extend(self.changed_keys(|state| &state.repo_links));
        ids.extend(self.changed_keys(|state| &state.disabled_repos));
        ids.extend(self.changed_keys(|state| &state.public_repos));
        ids.extend(self.changed_keys(|state| &state.shadow_repos));
        ids.extend(self.changed_keys(|state| &state.disabled_workflows).into_iter().map(|(id, _)| id));
        self.compare(ids, |state, id| Some(StoredSetting::Repo(Box::new(state.repo_settings(*id)?))));
        self.compare(self.changed_keys(|state| &state.environments), |state, key| {
            let rules = Environment { changed_at: Timestamp(0), ..state.environments.get(key)?.clone() };
            let reviewers = rules.reviewers.iter().map(|one| state.principal_name(one)).collect();
            Some(StoredSetting::Environment { repo: state.repos.get(&key.0)?.name.clone(), rules, reviewers })
        });
    }

    fn compare_variables(&mut self) {
        self.compare(self.changed_keys(|state| &state.prefix_variables), |state, key| {
            let value = Arc::clone(state.prefix_variables.get(key)?);
            let (prefix, name) = key.clone();
            Some(StoredSetting::Variable { scope: NamedScope::Prefix(prefix), name, value })
        });
        let mut keys = self.changed_keys(|state| &state.environment_variables);
        keys.extend(self.changed_keys(|state| &state.variables).into_iter().map(without_environment));
        self.compare(keys, |state, key| {
            let value = value_in(&state.variables, &state.environment_variables, key)?;
            Some(StoredSetting::Variable { scope: named_scope(state, key)?, name: Arc::clone(&key.2), value })
        });
    }

    fn compare_secrets(&mut self) {
        self.compare(self.changed_keys(|state| &state.prefix_secrets), |state, key| {
            let domain::PrefixSecret { value, limits, .. } = state.prefix_secrets.get(key)?.clone();
            let (prefix, name) = key.clone();
            Some(StoredSetting::Secret { scope: NamedScope::Prefix(prefix), name, value, limits })
        });
        let mut keys = self.changed_keys(|state| &state.environment_secrets);
        keys.extend(self.changed_keys(|state| &state.secret_limits));
        keys.extend(self.changed_keys(|state| &state.secrets).into_iter().map(without_environment));
        self.compare(keys, |state, key| {
            Some(StoredSetting::Secret {
                scope: named_scope(state, key)?,
                name: Arc::clone(&key.2),
                value: value_in(&state.secrets, &state.environment_secrets, key)?,
                limits: state.secret_limits.get(key).cloned().unwrap_or_default(),
            })
        });
    }
}

fn without_environment((repo, name): (RepoId, Arc<str>)) -> EnvironmentKey {
    (repo, Arc::default(), name)
}

fn value_in<V: Clone + Hash>(
    of_repos: &Table<(RepoId, Arc<str>), V>,
    of_environments: &Table<EnvironmentKey, V>,
    key: &EnvironmentKey,
) -> Option<V> {
    let (repo, environment, name) = key;
    let found = if environment.is_empty() {
        of_repos.get(&(*repo, Arc::clone(name)))
    } else {
        of_environments.get(key)
    };
    found.cloned()
}

fn named_scope(state: &ClusterState, (id, environment, _): &EnvironmentKey) -> Option<NamedScope> {
    let repo = state.repos.get(id)?.name.clone();
    if environment.is_empty() {
        return Some(NamedScope::Repo(repo));
    }
    let environment = state.environments.get(&(*id, Arc::clone(environment)))?;
    Some(NamedScope::Environment(repo, Arc::clone(&environment.name)))
}

impl ClusterState {
    /// Leaves out what changes without anybody setting it, such as the next run's number.
    #[must_use]
    pub fn repo_settings(&self, id: RepoId) -> Option<RepoSettings> {
        let mut repo = Repo { next_number: 0, version: Fence(0), ..self.repos.get(&id)?.clone() };
        repo.trust.forge_protected_branches.clear();
        let status = self.repo_status(id);
        Some(RepoSettings {
            repo,
            connection: status.link.map(|link| Arc::clone(&link.connection)),
            is_enabled: !self.disabled_repos.contains(&id),
            is_public: status.is_public,
            shadow: status.shadow,
            disabled_workflows: self.disabled_workflows_of(id).map(str::to_owned).collect(),
        })
    }
}
