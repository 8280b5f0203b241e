//! Binds the names of a forge's organisations and teams to its ids, so that whoever takes such a name later gets nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::{Authority, ClusterState, Principal, Reply, Role};

/// Remembers the ids that a forge has given for a person's groups. A name that is bound already keeps its id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BindGroups {
    pub connection: Arc<str>,
    /// By name in lower case. A team has the id of its organisation.
    pub ids: BTreeMap<String, u64>,
}

impl BindGroups {
    /// Leaves out what the command would ignore. Returns None if there is nothing to propose.
    #[must_use]
    pub fn only_new(mut self, state: &ClusterState) -> Option<Self> {
        self.ids.retain(|name, _| state.needs_group_id(&self.connection, name));
        (!self.ids.is_empty() && state.release >= crate::Release::FOURTH).then_some(self)
    }
}

impl ApplyCommand for BindGroups {
    fn authority(&self) -> Authority {
        Authority::Member
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        for (name, id) in &self.ids {
            if context.state.needs_group_id(&self.connection, name) {
                context.state.group_ids.insert((Arc::clone(&self.connection), name.clone()), *id);
            }
        }
        Ok(Reply::Done)
    }
}

impl ClusterState {
    /// Returns whether a group has only taken the name of the one that the cluster knows.
    #[must_use]
    pub fn is_other_group(&self, connection: &Arc<str>, name: &str, id: u64) -> bool {
        self.group_ids.get(&(Arc::clone(connection), name.to_owned())).is_some_and(|known| *known != id)
    }

    fn needs_group_id(&self, connection: &Arc<str>, name: &str) -> bool {
        self.grants_to_group(connection, name)
            && !self.group_ids.contains(&(Arc::clone(connection), name.to_owned()))
    }

    fn grants_to_group(&self, connection: &Arc<str>, name: &str) -> bool {
        let Some(known) = self.connections.get(connection) else { return false };
        let group = Principal::Group { connection: Arc::clone(connection), name: name.to_owned() };
        known.settings.groups.iter().any(|listed| listed == name)
            || self.roles.range((group.clone(), Role::Viewer)..=(group, Role::Administrator)).next().is_some()
    }

    /// Call after a group has lost a grant. An administrator who names it again means the group that has the name then.
    pub(super) fn forget_unused_group_ids(&mut self) {
        for (key @ (connection, name), _) in self.group_ids.clone().iter() {
            if !self.grants_to_group(connection, name) {
                self.group_ids.remove(key);
            }
        }
    }
}
