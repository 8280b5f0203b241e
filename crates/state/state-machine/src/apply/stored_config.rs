//! Stores the settings that override the nodes' files (docs/adr/0108).

use std::sync::Arc;

use domain::settings::StoredValue;
use domain::{Reply, Right, Subject};
use serde::{Deserialize, Serialize};

use super::context::check_limit;
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

const MAX_STORED_SETTINGS: usize = 256;

/// The node that proposes it has checked the names and values, because only a node knows its configuration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreConfig {
    /// None leaves a setting to the nodes' files again.
    pub changes: Vec<(Arc<str>, Option<StoredValue>)>,
}

impl StoreConfig {
    /// Describes the changes for the audit log, without secrets.
    #[must_use]
    pub fn describe(&self) -> String {
        let describe = |(name, change): &(Arc<str>, Option<StoredValue>)| match change {
            Some(StoredValue::Plain(value)) => format!("{name}={value}"),
            Some(StoredValue::Secret(_)) => format!("{name}=***"),
            None => format!("unset {name}"),
        };
        Vec::from_iter(self.changes.iter().map(describe)).join(" ")
    }
}

impl ApplyCommand for StoreConfig {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Cluster)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let state = &mut *context.state;
        check_limit(
            "settings",
            state.stored_config.len() + self.changes.len(),
            "settings",
            MAX_STORED_SETTINGS,
        )?;

        for (name, change) in self.changes.clone() {
            let Some(stored) = change else {
                state.stored_config.remove(&name);
                // If the nodes announce a value, the last one stays in `settings` until they agree.
                if state.announced_settings.iter().all(|(_, values)| !values.contains_key(&name)) {
                    state.settings.remove(&name);
                }
                continue;
            };
            if let StoredValue::Plain(value) = &stored {
                state.settings.insert(Arc::clone(&name), value.clone());
            }
            state.stored_config.insert(name, stored);
        }
        Ok(Reply::Done)
    }
}
