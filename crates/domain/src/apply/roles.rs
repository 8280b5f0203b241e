//! Gives roles to people and groups, and takes them away.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult, invalid, not_found};
use crate::limits::{MAX_NAME_BYTES, MAX_ROLES};
use crate::{Authority, ClusterState, Grant, Principal, Refusal, Reply, Right, Role, Sender, Subject};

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
        context.state.check_principal(&self.principal)?;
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
        context.state.forget_unused_group_ids();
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

impl ClusterState {
    pub(super) fn check_principal(&self, principal: &Principal) -> Result<(), Refusal> {
        match principal {
            Principal::Person(id) if !self.people.contains(id) => Err(not_found("person", id)),
            Principal::Token(id) if !self.tokens.contains(id) => Err(not_found("token", id)),
            Principal::Group { connection, .. } if !self.connections.contains(connection) => {
                Err(not_found("connection", connection))
            }
            Principal::Group { name, .. } if !(1..=MAX_NAME_BYTES).contains(&name.len()) => {
                Err(invalid("group", format!("expected 1 to {MAX_NAME_BYTES} bytes")))
            }
            _ => Ok(()),
        }
    }

    /// Returns `CONNECTION:NAME`, `group:CONNECTION:NAME` or `token:NAME`. Shows the id of a person or token that
    /// was removed.
    #[must_use]
    pub fn principal_name(&self, principal: &Principal) -> String {
        match principal {
            Principal::Person(id) => match self.people.get(id) {
                Some(person) => format!("{}:{}", person.connection, person.profile.name),
                None => id.to_string(),
            },
            Principal::Group { connection, name } => format!("group:{connection}:{name}"),
            Principal::Token(id) => match self.tokens.get(id) {
                Some(token) => token.qualified_name(),
                None => Sender::Token(*id).to_string(),
            },
        }
    }
}
