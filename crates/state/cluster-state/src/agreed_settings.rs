//! Compares the settings that the nodes announce with those that the cluster has agreed on.

use std::collections::BTreeMap;
use std::sync::Arc;

use domain::NodeId;
use domain::settings::{Difference, PEER_URL, Setting, SettingType, StoredValue, Value, Values};

use crate::{ClusterState, JobView};

impl JobView {
    #[must_use]
    pub fn stored_setting<T: SettingType>(&self, setting: &Setting<T>) -> Option<T> {
        match self.stored_config().get(&setting.name.into())? {
            StoredValue::Plain(value) => T::from_value(value),
            StoredValue::Secret(_) => None,
        }
    }

    /// Returns the value that the cluster has stored, or else adopted. A single node adopts none. Without a value, a
    /// node uses its own configuration.
    #[must_use]
    pub fn agreed_setting<T: SettingType>(&self, setting: &Setting<T>) -> Option<T> {
        let name = setting.name.into();
        let applies = !self.has_one_member() || self.stored_config().get(&name).is_some();
        T::from_value(self.settings().get(&name).filter(|_| applies)?)
    }

    /// Returns the stored mirror of each registry that has one.
    #[must_use]
    pub fn stored_mirrors(&self) -> BTreeMap<String, String> {
        let pairs = self.agreed_setting(&domain::settings::MIRRORS).unwrap_or_default();
        pairs
            .iter()
            .filter_map(|pair| pair.split_once('='))
            .map(|(host, mirror)| (host.to_owned(), mirror.to_owned()))
            .collect()
    }

    /// Returns whether the cluster has a single node. That node's configuration applies at once, without
    /// agreement.
    #[must_use]
    pub fn has_one_member(&self) -> bool {
        self.nodes().len() == 1
    }
}

impl ClusterState {
    /// Returns the stored value, or else the largest of the adopted one, the announced ones and `own`. Code that deletes
    /// data or demotes voters uses this value, so that it respects every member's configuration.
    #[must_use]
    pub fn safe_setting(&self, setting: &Setting<u64>, own: u64) -> u64 {
        if let Some(stored) = self.stored_setting(setting) {
            return stored;
        }

        let announced = self.announced_settings.iter().filter(|_| !self.has_one_member());
        let announced = announced.filter_map(|(_, values)| u64::from_value(values.get(setting.name)?));
        announced.chain(self.agreed_setting(setting)).fold(own, u64::max)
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
        let own = own.filter(|_| self.stored_setting(setting).is_none());
        own.zip(self.agreed_setting(setting)).is_some_and(|(own, agreed)| own != agreed)
    }

    fn follows_files(&self, name: &Arc<str>) -> bool {
        &**name != PEER_URL.name && !self.stored_config.contains(name)
    }

    /// Returns the values that all of these nodes have announced, and that are not adopted yet.
    #[must_use]
    pub fn settings_to_adopt(&self, nodes: &[NodeId]) -> Values {
        let announced: Option<Vec<_>> = nodes.iter().map(|node| self.announced_settings.get(node)).collect();
        let Some((first, others)) = announced.as_deref().and_then(<[_]>::split_first) else {
            return Values::new();
        };
        let is_due = |(name, value): &(&Arc<str>, &Value)| {
            self.follows_files(name)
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
        let differing = all.into_iter().filter(|(name, values)| values.len() > 1 && self.follows_files(name));
        differing.map(|(name, values)| Difference { name, agreed: self.settings.get(name), values }).collect()
    }
}
