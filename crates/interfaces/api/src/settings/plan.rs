//! Decides which settings a request stores, which it removes, and which it leaves alone.

use std::collections::BTreeSet;

use serde_json::Value;

use super::document::{Content, parse};
use super::key::dotted;
use super::{Entries, Key, Topic, Values, migration};
use crate::dto::stored_settings::WantedSettings;
use crate::problem::Problem;
use crate::query::Queries;

pub(super) struct Plan {
    /// Null unsets a field, and a field that is left out keeps its value.
    pub(super) listed: Entries,
    pub(super) secrets: Entries,
    pub(super) replaces_secrets: bool,
    pub(super) prunes: bool,
    pub(super) removals: BTreeSet<Key>,
    /// What only `prune` would remove.
    pub(super) unlisted: Vec<String>,
    pub(super) warnings: Vec<String>,
}

impl Plan {
    pub(super) fn new(wanted: &WantedSettings, queries: &Queries, stored: &Entries) -> Result<Self, Problem> {
        let mut settings = wanted.settings.clone();
        let warnings = migration::migrate_file(&mut settings, stored, wanted.prune)?;

        let mut plan = Self {
            listed: spell_as_stored(parse(&settings, Content::Settings)?, queries, stored)?,
            secrets: spell_as_stored(parse(&wanted.secrets, Content::Secrets)?, queries, stored)?,
            replaces_secrets: wanted.replace_secrets,
            prunes: wanted.prune,
            removals: BTreeSet::new(),
            unlisted: Vec::new(),
            warnings,
        };
        if plan.prunes && plan.listed.is_empty() {
            return Err(Problem::invalid("prune", "cannot remove everything; list at least one setting"));
        }
        plan.complete_flags(stored);
        plan.secrets.retain(|_, values| !values.is_empty());
        if let Some(key) = plan.secrets.keys().find(|key| !plan.listed.contains_key(key)) {
            let is_for_jobs = key.kind().topic == Topic::Secret;
            let advice = if is_for_jobs { "; export them with --secret-names" } else { "" };
            let why = format!("the secrets have this table, but the settings do not{advice}");
            return Err(Problem::invalid(&key.to_string(), why));
        }
        for path in &wanted.remove {
            let key = Key::from_path(path).filter(|key| key.kind().is_named() && stored.contains_key(key));
            let key = key.ok_or_else(|| Problem::not_found("setting", &dotted(path)))?;
            if plan.listed.contains_key(&key) {
                return Err(Problem::invalid(&key.to_string(), "cannot both store and remove it"));
            }
            plan.removals.insert(key);
        }
        for (key, values) in stored {
            if let Some(exported) = queries.exported_values(key, values) {
                plan.find_unlisted(key, &exported);
            }
        }
        Ok(plan)
    }

    /// Decides on the omitted flags that must not just keep their values.
    fn complete_flags(&mut self, stored: &Entries) {
        for (key, values) in &mut self.listed {
            // These lists have no effect without their flags.
            for (list, flag) in [("reviewers", "approval"), ("shares_actions_with", "shares_actions")] {
                if values.get(list).and_then(Value::as_array).is_some_and(|all| !all.is_empty()) {
                    values.entry(flag).or_insert(Value::Bool(true));
                }
            }
            for field in key.kind().fields() {
                let Some(safe) = field.safe_value.filter(|_| !values.contains_key(field.name)) else {
                    continue;
                };
                if self.prunes {
                    values.insert(field.name.to_owned(), safe.into());
                } else if stored.get(key).and_then(|stored| stored.get(field.name))
                    == Some(&Value::Bool(!safe))
                {
                    self.unlisted.push(format!("{key}.{}", field.name));
                }
            }
        }
    }

    fn find_unlisted(&mut self, key: &Key, stored: &Values) {
        let is_left_out = |key: &Key| key.kind().is_named() && !self.listed.contains_key(key);
        // No file can bring a secret back. What has an owner goes or stays with it.
        if key.kind().topic == Topic::Secret || key.owners().any(|owner| is_left_out(&owner)) {
            return;
        }
        if is_left_out(key) {
            if self.prunes {
                self.removals.insert(key.clone());
            } else if !self.removals.contains(key) {
                self.unlisted.push(key.to_string());
            }
            return;
        }
        for field in key.kind().fields().filter(|field| field.is_optional && stored.contains_key(field.name))
        {
            if self.listed.get(key).is_some_and(|values| values.contains_key(field.name)) {
                continue;
            }
            if self.prunes {
                self.listed.entry(key.clone()).or_default().insert(field.name.to_owned(), Value::Null);
            } else {
                self.unlisted.push(format!("{key}.{}", field.name));
            }
        }
    }
}

/// People and environments have several spellings. Without this, `prune` would remove what the file lists.
fn spell_as_stored(entries: Entries, queries: &Queries, stored: &Entries) -> Result<Entries, Problem> {
    let mut respelled = Entries::new();
    let mut seen = BTreeSet::new();
    for (given, values) in entries {
        let mut key = given.clone();
        if !stored.contains_key(&given)
            && let Some(who) =
                given.name_in("roles").and_then(|who| queries.resolve_principal("who", who).ok())
            && !given.name_in("roles").is_some_and(|who| has_unknown_connection(who, queries))
        {
            key.rename_in("roles", queries.principal_name(&who));
        }
        let mut identity = key.clone();
        if let Some(name) = given.name_in("environments") {
            identity.rename_in("environments", name.to_lowercase());
            let repo = given.name_in("repos").and_then(|repo| queries.find_repo(&repo.parse().ok()?));
            if let Some(stored) = repo.and_then(|(id, _)| queries.environment(id, name)) {
                key.rename_in("environments", stored.name.to_string());
            } else if given.kind().topic == Topic::NetworkList {
                key.clone_from(&identity);
            }
        }
        if !seen.insert(identity) {
            return Err(Problem::invalid(&given.to_string(), "is listed twice, in different spellings"));
        }
        respelled.insert(key, values);
    }
    Ok(respelled)
}

/// Finds `group:CONNECTION:NAME` without that connection, which would be read as a group of another one.
pub(super) fn has_unknown_connection(who: &str, queries: &Queries) -> bool {
    let parts = who.strip_prefix("group:").and_then(|rest| rest.split_once(':'));
    parts.is_some_and(|(connection, _)| queries.connection(connection).is_none())
}
