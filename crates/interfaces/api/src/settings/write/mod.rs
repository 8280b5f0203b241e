//! Turns a plan into commands. The same code writes to a copy of the state and to the cluster.

mod access;
mod cluster;
mod config;
mod network_lists;
mod notifications;
mod removal;
mod repos;
mod scoped_values;

use std::collections::{BTreeMap, BTreeSet};

use domain::{LogIndex, Reply, RepoId, RepoName};
use forge_sync::Server;
use serde::de::DeserializeOwned;
use serde_json::Value;
use state_machine::Command;

use super::plan::Plan;
use super::{Entries, Key, Topic, Values, describe_changes, entries_of};
use crate::context::Context;
use crate::dto::stored_settings::{MissingInput, SettingsReport};
use crate::problem::Problem;
use crate::query::Queries;

const NO_SECRET: &str = "this secret is needed, and was not given";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Destination {
    /// Forges are asked, but nothing is changed in them.
    Copy,
    Cluster,
}

pub(super) struct Writer<'a> {
    call: &'a Context<'a>,
    plan: &'a Plan,
    destination: Destination,
    /// The state after the commands so far, and its settings.
    queries: Queries,
    stored: Entries,
    last_index: LogIndex,
    /// The servers of connections, which may exist only in the copy.
    servers: BTreeMap<String, Server>,
    report: SettingsReport,
}

impl<'a> Writer<'a> {
    pub(super) fn new(
        call: &'a Context<'a>,
        plan: &'a Plan,
        destination: Destination,
        queries: Queries,
        stored: Entries,
    ) -> Self {
        let report = SettingsReport {
            unlisted: plan.unlisted.clone(),
            warnings: plan.warnings.clone(),
            ..SettingsReport::default()
        };
        let last_index = call.api.store.applied_index();
        Self { call, plan, destination, queries, stored, last_index, servers: BTreeMap::new(), report }
    }

    pub(super) async fn run(mut self) -> Result<SettingsReport, Problem> {
        let plan = self.plan;
        let before = self.queries.clone();
        // Repositories go first, because that takes their names out of other settings. The rest goes last, so that
        // a rule's successor exists by then.
        let (repos, others): (Vec<_>, Vec<_>) =
            plan.removals.iter().partition(|key| key.kind().topic == Topic::Repo);
        for key in repos {
            self.remove(key).await.map_err(|problem| key.locate(problem))?;
        }
        self.put_config().await?;
        self.put_queue_policy().await?;
        for key in self.keys_in_order() {
            self.put(key).await.map_err(|problem| key.locate(problem))?;
            // Writing to the copy never waits, and a file may be long.
            tokio::task::yield_now().await;
        }
        for key in others.into_iter().rev() {
            self.remove(key).await.map_err(|problem| key.locate(problem))?;
        }
        self.warn_of_queue_policy(&before);
        self.warn_of_network_lists(&before)?;
        let mut seen = BTreeSet::new();
        self.report.warnings.retain(|warning| seen.insert(warning.clone()));
        self.report.lifted_protections.extend(self.queries.protections_lifted_since(&before));
        Ok(SettingsReport {
            changes: describe_changes(&self.queries.setting_changes_since(&before)),
            ..self.report
        })
    }

    /// Keeps a repository's settings together. One that exists changes last, so that it has its rules before it starts runs.
    fn keys_in_order(&self) -> Vec<&'a Key> {
        let mut keys = Vec::from_iter(self.plan.listed.keys());
        keys.sort_by_cached_key(|&key| {
            let topic = key.kind().topic;
            let repo = key.name_in("repos");
            (
                if repo.is_some() { Topic::Repo } else { topic },
                repo,
                topic == Topic::Repo && self.stored.contains_key(key),
            )
        });
        keys
    }

    async fn put(&mut self, key: &Key) -> Result<(), Problem> {
        let values = self.wanted(key);
        let has_new_secrets = self.plan.replaces_secrets && self.plan.secrets.contains_key(key);
        let is_unchanged = self.is_stored(key, &values) && !has_new_secrets;
        if is_unchanged || key.owners().any(|owner| self.is_skipped(&owner)) {
            return Ok(());
        }
        match key.kind().topic {
            Topic::Config | Topic::Queue => Ok(()),
            Topic::WorkflowPolicy => self.put_workflow_policy(key, values).await,
            Topic::NetworkList => self.put_network_list(key, values).await,
            Topic::Pool => self.put_pool(key, values).await,
            Topic::Connection => Box::pin(self.put_connection(key, values)).await,
            Topic::Repo => Box::pin(self.put_repo(key)).await,
            Topic::Environment => self.put_environment(key, values).await,
            Topic::Variable => self.put_variable(key, &values).await,
            Topic::Secret => self.put_secret(key, values).await,
            Topic::NotificationRule => self.put_rule(key, values).await,
            Topic::Role => self.put_role(key, values).await,
        }
    }

    /// Returns the stored values, with the listed ones in their place.
    fn wanted(&self, key: &Key) -> Values {
        let mut values = self.stored.get(key).cloned().unwrap_or_default();
        values.extend(self.plan.listed.get(key).cloned().unwrap_or_default());
        values.retain(|_, value| !value.is_null());
        values
    }

    fn is_stored(&self, key: &Key, values: &Values) -> bool {
        self.stored.get(key).is_some_and(|stored| {
            stored == values || self.queries.exported_values(key, stored).as_ref() == Some(values)
        })
    }

    /// Returns whether a setting of an earlier topic was left out, because something is missing for it.
    fn is_skipped(&self, key: &Key) -> bool {
        self.plan.listed.contains_key(key) && !self.stored.contains_key(key)
    }

    /// Returns a given secret, unless the stored one stays.
    fn secret(&self, key: &Key, field: &str, is_stored: bool) -> Option<String> {
        let given = text(self.plan.secrets.get(key)?, field)?;
        (!is_stored || self.plan.replaces_secrets).then(|| given.to_owned())
    }

    fn report_missing(&mut self, key: &Key, field: &str, reason: &str) {
        let key = if field.is_empty() { key.to_string() } else { format!("{key}.{field}") };
        self.report.missing.push(MissingInput { key, reason: reason.to_owned() });
    }

    fn warn(&mut self, key: &Key, warnings: impl IntoIterator<Item: std::fmt::Display>) {
        self.report.warnings.extend(warnings.into_iter().map(|warning| format!("{key}: {warning}")));
    }

    fn repo_id(&self, key: &Key) -> Result<RepoId, Problem> {
        self.queries.resolve_repo(&repo_name(key)?)
    }

    /// Leaves out a command that changes no setting, so that applying twice leaves no trace.
    async fn commit(&mut self, command: Command) -> Result<(), Problem> {
        self.last_index += 1;
        let mut after = self.queries.after_command(self.last_index, command.clone())?;
        if describe_changes(&after.setting_changes_since(&self.queries)).is_empty() {
            return Ok(());
        }
        if self.destination == Destination::Cluster {
            if let Reply::Refused(refusal) =
                Box::pin(self.call.api.propose_and_apply(self.call.caller, command)).await?
            {
                return Err(refusal.into());
            }
            after = self.call.queries();
        }
        self.advance_to(after);
        Ok(())
    }

    fn advance_to(&mut self, after: Queries) {
        let changes = after.setting_changes_since(&self.queries);
        for (key, _) in changes.iter().flat_map(|change| &change.old).flat_map(entries_of) {
            self.stored.remove(&key);
        }
        self.stored.extend(changes.iter().flat_map(|change| &change.new).flat_map(entries_of));
        self.queries = after;
    }
}

fn repo_name(key: &Key) -> Result<RepoName, Problem> {
    key.name_in("repos").unwrap_or_default().parse().map_err(|error| Problem::invalid("name", error))
}

fn text<'a>(values: &'a Values, field: &str) -> Option<&'a str> {
    values.get(field)?.as_str()
}

/// Builds the API's request for one setting, whose fields have the catalog's names.
fn to_request<T: DeserializeOwned>(values: Values) -> Result<T, Problem> {
    serde_json::from_value(Value::Object(values))
        .map_err(|error| Problem::new(crate::Code::Invalid, error.to_string()))
}
