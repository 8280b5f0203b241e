//! Compares the settings that the nodes announce with those that the cluster has agreed on.

use std::collections::BTreeMap;
use std::sync::Arc;

use domain::NodeId;
use domain::settings::{Difference, PEER_URL, Setting, SettingType, Value, Values};

use crate::{ClusterState, JobView};

impl JobView {
    /// Returns the value that the cluster has adopted. Returns None if there is none or the cluster has a
    /// single node. A node then uses its own configuration.
    #[must_use]
    pub fn agreed_setting<T: SettingType>(&self, setting: &Setting<T>) -> Option<T> {
        T::from_value(self.settings().get(&setting.name.into()).filter(|_| !self.has_one_member())?)
    }

    /// Returns whether the cluster has a single node. That node's configuration applies at once, without
    /// agreement.
    #[must_use]
    pub fn has_one_member(&self) -> bool {
        self.nodes().len() == 1
    }
}

impl ClusterState {
    /// Returns the largest adopted or announced value, or 0. Code that deletes data or demotes voters uses
    /// this value, so that it respects every member's configuration.
    #[must_use]
    pub fn largest_setting(&self, setting: &Setting<u64>) -> u64 {
        let announced = self.announced_settings.iter().filter(|_| !self.has_one_member());
        let announced = announced.filter_map(|(_, values)| u64::from_value(values.get(setting.name)?));
        announced.chain(self.agreed_setting(setting)).max().unwrap_or(0)
    }

    /// Returns whether data may be deleted because of this setting, which requires that all voters have
    /// agreed on a value.
    #[must_use]
    pub fn is_agreed_for_deletion<T: SettingType>(&self, setting: &Setting<T>) -> bool {
        self.has_one_member() || self.agreed_setting(setting).is_some()
    }

    /// Returns whether the node has announced a value that differs from the adopted value.
    #[must_use]
    pub fn differs_from_agreed<T: SettingType + PartialEq>(
        &self,
        node: NodeId,
        setting: &Setting<T>,
    ) -> bool {
        let own = self.announced_settings.get(&node).and_then(|all| T::from_value(all.get(setting.name)?));
        own.zip(self.agreed_setting(setting)).is_some_and(|(own, agreed)| own != agreed)
    }

    /// Returns the values that all of these nodes have announced, and that are not adopted yet.
    #[must_use]
    pub fn settings_to_adopt(&self, nodes: &[NodeId]) -> Values {
        let announced: Option<Vec<_>> = nodes.iter().map(|node| self.announced_settings.get(node)).collect();
        let Some((first, others)) = announced.as_deref().and_then(<[_]>::split_first) else {
            return Values::new();
        };
        let is_due = |(name, value): &(&Arc<str>, &Value)| {
            &***name != PEER_URL.name
                && self.settings.get(name) != Some(value)
                && others.iter().all(|other| other.get(*name) == Some(value))
        };
        first.iter().filter(is_due).map(|(name, value)| (Arc::clone(name), value.clone())).collect()
    }

    /// Returns the settings on which members disagree, sorted by name.
    #[must_use]
    pub fn differing_settings(&self) -> Vec<Difference<'_>> {
        let mut all = BTreeMap::<&Arc<str>, BTreeMap<&Value, Vec<NodeId>>>::new();
        for (node, values) in self.announced_settings.iter() {
            for (name, value) in values.iter() {
                all.entry(name).or_default().entry(value).or_default().push(*node);
            }
        }
        let differing =
            all.into_iter().filter(|(name, values)| values.len() > 1 && &***name != PEER_URL.name);
        differing.map(|(name, values)| Difference { name, agreed: self.settings.get(name), values }).collect()
    }
}
