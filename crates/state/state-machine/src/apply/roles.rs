//! Gives roles to people and groups, and takes them away.

use std::sync::Arc;

use cluster_state::ClusterState;
use domain::limits::{MAX_NAME_BYTES, MAX_ROLES};
use domain::{Grant, Principal, Refusal, Reply, Right, Role, Subject, invalid, not_found};
use serde::{Deserialize, Serialize};

use super::groups::forget_unused_group_ids;
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Gives a role. If the principal has it already, the grant is replaced.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutRole {
    pub principal: Principal,
    pub role: Role,
    /// Empty for an operator or administrator.
    pub grant: Arc<Grant>,
}

impl ApplyCommand for PutRole {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Cluster)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if matches!(self.principal, Principal::Token(_)) {
            return Err(invalid("who", "a service token gets its right and repositories when it is created"));
        }
        check_principal(context.state, &self.principal)?;
        if self.role.right_for_repos().is_some() {
            self.grant.check().map_err(|why| invalid("repos", why))?;
        } else if *self.grant != Grant::default() {
            return Err(invalid(
                "repos",
                format!("the role {} is for the whole cluster", self.role.as_str()),
            ));
        }
        let key = (self.principal.clone(), self.role);
        if context.state.roles.len() >= MAX_ROLES && !context.state.roles.contains(&key) {
            return Err(invalid("role", format!("there are {MAX_ROLES} roles, which is the limit")));
        }
        context.state.roles.insert(key, Arc::clone(&self.grant));
        Ok(Reply::Done)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveRole {
    pub principal: Principal,
    pub role: Role,
}

impl ApplyCommand for RemoveRole {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Cluster)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let removed = context.state.roles.remove(&(self.principal.clone(), self.role));
        forget_unused_group_ids(context.state);
        let who = || context.state.principal_name(&self.principal);
        removed.map(|_| Reply::Done).ok_or_else(|| not_found(self.role.as_str(), who()))
    }
}

impl ApplyContext<'_> {
    pub(super) fn remove_roles_of(&mut self, principal: &Principal) {
        let range = (principal.clone(), Role::Viewer)..=(principal.clone(), Role::Administrator);
        for (key, _) in self.state.roles.clone().range(range) {
            self.state.roles.remove(key);
        }
    }
}

pub(super) fn check_principal(state: &ClusterState, principal: &Principal) -> Result<(), Refusal> {
    match principal {
        Principal::Person(id) if !state.people.contains(id) => Err(not_found("person", id)),
        Principal::Token(id) if !state.tokens.contains(id) => Err(not_found("token", id)),
        Principal::Group { connection, .. } if !state.connections.contains(connection) => {
            Err(not_found("connection", connection))
        }
        Principal::Group { name, .. } if !(1..=MAX_NAME_BYTES).contains(&name.len()) => {
            Err(invalid("group", format!("expected 1 to {MAX_NAME_BYTES} bytes")))
        }
        _ => Ok(()),
    }
}
