//! Binds the names of a forge's organisations and teams to its ids, so that whoever takes such a name later gets nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{Principal, Reply, Role};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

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
        self.ids.retain(|name, _| needs_group_id(state, &self.connection, name));
        (!self.ids.is_empty()).then_some(self)
    }
}

impl ApplyCommand for BindGroups {
    fn authority(&self) -> Authority {
        Authority::Member
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        for (name, id) in &self.ids {
            if needs_group_id(context.state, &self.connection, name) {
                context.state.group_ids.insert((Arc::clone(&self.connection), name.clone()), *id);
            }
        }
        Ok(Reply::Done)
    }
}

fn needs_group_id(state: &ClusterState, connection: &Arc<str>, name: &str) -> bool {
    grants_to_group(state, connection, name)
        && !state.group_ids.contains(&(Arc::clone(connection), name.to_owned()))
}

fn grants_to_group(state: &ClusterState, connection: &Arc<str>, name: &str) -> bool {
    let Some(known) = state.connections.get(connection) else { return false };
    let group = Principal::Group { connection: Arc::clone(connection), name: name.to_owned() };
    known.settings.groups.iter().any(|listed| listed == name)
        || state.roles.range((group.clone(), Role::Viewer)..=(group, Role::Administrator)).next().is_some()
}

/// Call after a group has lost a grant. An administrator who names it again means the group that has the name then.
pub(super) fn forget_unused_group_ids(state: &mut ClusterState) {
    for (key @ (connection, name), _) in state.group_ids.clone().iter() {
        if !grants_to_group(state, connection, name) {
            state.group_ids.remove(key);
        }
    }
}
