//! Reads the stored settings, and tries changes of them on a copy of the state.

use std::sync::Arc;

use cluster_state::{ClusterState, protections_lifted_by_file, setting_changes};
use domain::{LogIndex, NodeId, Reply, RepoId, Right, SettingChange, StoredSetting, Subject, Timestamp};
use serde_json::Value;
use state_machine::{Command, check_release};

use super::Queries;
use crate::problem::{Code, Problem};
use crate::settings::{Entries, Key, Topic, Values, catalog, entries_of};

impl Queries {
    /// Returns all settings, for administrators only. Cost: O(settings).
    pub fn stored_settings(&self) -> Result<Entries, Problem> {
        self.require(Right::Admin, Subject::Cluster)?;
        // The queue's policy has values before anybody stores them.
        let defaults = [StoredSetting::QueuePolicy(Arc::default())];
        let stored = setting_changes(&ClusterState::default(), &self.state);
        let all = defaults.into_iter().chain(stored.into_iter().filter_map(|change| change.new));
        Ok(all.flat_map(|setting| entries_of(&setting)).collect())
    }

    /// Leaves out what the removal or the rename of a repository has left without effect, and what no command would
    /// store again. Returns None if that is the whole setting.
    pub(crate) fn exported_values(&self, key: &Key, stored: &Values) -> Option<Values> {
        let mut values = stored.clone();
        if key.kind().topic == Topic::NotificationRule
            && let Some(repos) =
                values.get_mut("repos").and_then(Value::as_array_mut).filter(|all| !all.is_empty())
        {
            let names = |entry: &Value| entry.as_str()?.parse().ok();
            repos.retain(|entry| names(entry).is_some_and(|name| self.state.repo_names.contains(&name)));
            // An empty list would cover all repositories.
            if repos.is_empty() {
                return None;
            }
        }
        if key.kind().pattern == catalog::QUEUE_REPO.pattern
            && key.name().parse().is_ok_and(|repo| self.state.policy().group_of(&repo).is_some())
        {
            values.remove("weight");
        }
        Some(values)
    }

    /// Returns the one entry with a repository's options.
    pub fn repo_options(&self, repo: RepoId) -> Entries {
        let stored = self.state.repo_settings(repo);
        stored.map(|stored| entries_of(&StoredSetting::Repo(Box::new(stored)))).unwrap_or_default()
    }

    /// Returns what a node's configuration says about the whole cluster, for administrators only.
    pub fn configured_setting(&self, node: NodeId, name: &str) -> Option<&domain::settings::Value> {
        let value = match self.state.stored_config.get(&name.into()) {
            Some(domain::settings::StoredValue::Plain(value)) => value,
            _ => self.state.announced_settings.get(&node)?.get(name)?,
        };
        self.has_right(Right::Admin, Subject::Cluster).then_some(value)
    }

    pub(crate) fn peer_at(&self, url: &str) -> Option<NodeId> {
        self.state.peer_at(url)
    }

    pub(crate) fn peer_urls(&self) -> Vec<String> {
        self.state.peer_urls()
    }

    /// Returns when somebody has last fetched a complete backup.
    pub fn last_fetched_backup(&self) -> Option<Timestamp> {
        self.state.last_backup.get(&()).copied()
    }

    pub fn has_administrator_role(&self) -> bool {
        self.state.roles.iter().any(|((_, role), _)| *role == domain::Role::Administrator)
    }

    /// Returns the state that a command of the caller would leave, or its refusal. Changes nothing.
    pub(crate) fn after_command(&self, index: LogIndex, command: Command) -> Result<Self, Problem> {
        if let Err((needed, _)) = check_release(&self.state, &command) {
            let why = format!("cannot store this until every node runs release {needed}");
            return Err(Problem::new(Code::Conflict, why));
        }
        match self.try_command(index, command) {
            (Reply::Refused(refusal), _) => Err(refusal.into()),
            (_, state) => Ok(Self { state: Arc::new(state), ..self.clone() }),
        }
    }

    pub(crate) fn setting_changes_since(&self, before: &Self) -> Vec<SettingChange> {
        setting_changes(&before.state, &self.state)
    }

    pub(crate) fn protections_lifted_since(&self, before: &Self) -> Vec<String> {
        protections_lifted_by_file(&before.state, &self.state)
    }
}
