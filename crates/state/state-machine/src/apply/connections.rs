//! Adds, changes and removes the connections to forges and identity providers.

use std::sync::Arc;

use domain::limits::MAX_CONNECTIONS;
use domain::{
    Capability, Connection, ConnectionSettings, Fence, ForgeAccess, Principal, Release, Reply, Right, Sealed,
    Subject, WebhookTargets, check_connection_name, invalid, not_found,
};
use serde::{Deserialize, Serialize};

use super::groups::forget_unused_group_ids;
use super::{ApplyCommand, ApplyContext, ApplyResult, changed_meanwhile, truncate_reason};
use crate::Authority;

/// Takes the place of a removed connection in the groups that review for an environment. No connection can have this name.
pub const REMOVED_CONNECTION: &str = "(removed)";

/// Adds a connection, or changes the one with this name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutConnection {
    pub name: Arc<str>,
    pub settings: Arc<ConnectionSettings>,
    /// The version from which unchanged settings were copied. None for a new connection.
    pub expected_version: Option<Fence>,
}

impl ApplyCommand for PutConnection {
    fn since(&self) -> Release {
        if self.settings.sign_in_urls.is_empty() { Release::FIRST } else { Capability::PeerUrls.release() }
    }

    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Cluster)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        check_connection_name(&self.name)?;
        self.settings.check()?;
        let known = context.state.connections.get(&self.name);
        if known.map(|known| known.version) != self.expected_version {
            return Err(changed_meanwhile(format!("connection {}", self.name)));
        }
        if let Some(known) = known {
            known.settings.check_same_server(&self.settings)?;
        } else if context.state.connections.len() >= MAX_CONNECTIONS {
            return Err(invalid(
                "name",
                format!("there are {MAX_CONNECTIONS} connections, which is the limit"),
            ));
        }
        // Other groups let other people in, so everybody's roles are read again.
        let keeps_roles = |known: &&Connection| {
            known.settings.groups == self.settings.groups || !context.has(Capability::ForgeIdentities)
        };
        let connection = Connection {
            settings: Arc::clone(&self.settings),
            version: context.fence,
            repos_version: known.filter(keeps_roles).map_or(context.fence, |known| known.repos_version),
            problem: None,
            is_down: false,
            webhooks: known.map(|known| known.webhooks.clone()).unwrap_or_default(),
        };
        context.state.connections.insert(Arc::clone(&self.name), connection);
        forget_unused_group_ids(context.state);
        Ok(Reply::Done)
    }
}

/// Removes a connection with its people. Its repositories stay, but lose its credentials.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveConnection {
    pub name: Arc<str>,
}

impl ApplyCommand for RemoveConnection {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Cluster)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let name = &self.name;
        context.state.connections.remove(name).ok_or_else(|| not_found("connection", name))?;
        forget_unused_group_ids(context.state);
        let before = context.state.clone();
        for (id, _) in before.people.iter().filter(|(_, person)| person.connection == *name) {
            context.remove_person(*id);
        }
        for (key, _) in before.roles.iter() {
            if matches!(&key.0, Principal::Group { connection, .. } if connection == name) {
                context.state.roles.remove(key);
            }
        }
        // A later connection of this name must not inherit reviewers. An empty list would allow everybody.
        let is_its_group =
            |one: &Principal| matches!(one, Principal::Group { connection, .. } if connection == name);
        for (key, _) in before.environments.iter().filter(|(_, one)| one.reviewers.iter().any(is_its_group)) {
            context.state.environments.update(key, |environment| {
                for reviewer in environment.reviewers.iter_mut() {
                    if let Principal::Group { connection, .. } = reviewer
                        && connection == name
                    {
                        *connection = REMOVED_CONNECTION.into();
                    }
                }
            });
        }
        for (repo, _) in before.moved_repos.iter().filter(|(_, (connection, _))| connection == name) {
            context.state.moved_repos.remove(repo);
        }
        for (key, repo) in before.linked_repos.range((Arc::clone(name), 0)..=(Arc::clone(name), u64::MAX)) {
            context.state.linked_repos.remove(key);
            if let Some(repo) = repo {
                context.state.repo_links.remove(repo);
                context.state.public_repos.remove(repo);
                context.state.repos.update(repo, |repo| repo.access = ForgeAccess::default());
            }
        }
        Ok(Reply::Done)
    }
}

/// Records the result of the leader's check of a connection.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportConnection {
    pub name: Arc<str>,
    /// The version that was checked. The report is ignored if the settings have changed since.
    pub version: Fence,
    pub problem: Option<String>,
    pub is_down: bool,
}

impl ApplyCommand for ReportConnection {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let now = context.state.now;
        context.state.connections.update(&self.name, |connection| {
            if connection.version == self.version {
                let since = connection.problem.as_ref().map_or(now, |(since, _)| *since);
                connection.problem = self.problem.as_deref().map(|why| (since, truncate_reason(why)));
                connection.is_down = self.is_down;
            }
        });
        Ok(Reply::Done)
    }
}

/// Records what the leader has changed in a forge, so that it knows the cluster's addresses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordAddresses {
    pub name: Arc<str>,
    pub version: Fence,
    pub change: AddressChange,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AddressChange {
    Webhooks(WebhookTargets),
    /// Gitea replaces an application's secret at each change.
    Application {
        sign_in_urls: Vec<String>,
        secrets: Sealed,
    },
}

impl ApplyCommand for RecordAddresses {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let name = &self.name;
        if context.state.connections.get(name).is_none_or(|known| known.version != self.version) {
            return Err(changed_meanwhile(format!("connection {name}")));
        }

        context.state.connections.update(name, |connection| match self.change.clone() {
            AddressChange::Webhooks(targets) => *connection.webhooks = targets,
            AddressChange::Application { sign_in_urls, secrets } => {
                let settings = Arc::make_mut(&mut connection.settings);
                *settings.sign_in_urls = sign_in_urls;
                settings.secrets = secrets;
            }
        });
        Ok(Reply::Done)
    }
}
