//! Compares the settings that the nodes announce with those that the cluster has agreed on.

use std::collections::BTreeMap;
use std::sync::Arc;

use domain::NodeId;
use domain::settings::{BUCKET, Difference, PEER_URL, Setting, SettingType, StoredValue, Value, Values};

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

    /// Returns whether the cluster has a single node. That node's configuration applies at once, without
    /// agreement.
    #[must_use]
    pub fn has_one_member(&self) -> bool {
        self.nodes().len() == 1
    }
}

impl ClusterState {
    /// Returns the value by which data may be deleted, or voters demoted. None while a peer's file asks for more than
    /// the cluster's value, or there is no such value. `own` is in this node's file, and may not be announced yet.
    #[must_use]
    pub fn setting_for_deletion(&self, setting: &Setting<u64>, own: u64) -> Option<u64> {
        let agreed = self.agreed_setting(setting);
        if self.stored_setting(setting).is_some() || self.has_one_member() {
            return agreed.or(Some(own));
        }

        let announced = self.announced_settings.iter();
        let announced = announced.filter_map(|(_, values)| u64::from_value(values.get(setting.name)?));
        agreed.filter(|agreed| announced.chain([own]).all(|asked| asked <= *agreed))
    }

    /// Returns whether the cluster has a bucket setting, even an empty one, and this node uses the same.
    #[must_use]
    pub fn has_agreed_bucket(&self, node: NodeId) -> bool {
        if self.stored_setting(&BUCKET).is_some() || self.has_one_member() {
            return true;
        }

        let own = self.announced_settings.get(&node).and_then(|all| all.get(BUCKET.name));
        self.settings.get(&BUCKET.name.into()).is_some_and(|agreed| own.is_none_or(|own| own == agreed))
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
