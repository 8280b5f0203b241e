//! Reads what releases up to 0.6 have stored about editions: the key in settings files, and audit records.
//!
//! A file is migrated as its cluster was. So applying an old export to that cluster changes nothing, and the jobs of a
//! new cluster get no access that the migration has withheld.

use cluster_state::options::{self, PROTECTED_REFS};
use cluster_state::replay::kept_options;
use domain::{SettingChange, StoredSetting};
use serde_json::{Value, json};

use super::{Entries, Key, Values, catalog};
use crate::dto::stored_settings::{FieldChange, SettingAction, SettingChangeView};
use crate::problem::Problem;

const KEY: &str = "edition";

/// The options whose old default the migration replaces, each with the edition that changed it. Until then, they were
/// off or empty. An export has these values although nobody has chosen them.
const REPLACED_DEFAULTS: [(&str, &str); 7] = [
    ("builds_merge", "0.3"),
    ("separate_volumes", "0.3"),
    ("job_statuses", "0.4"),
    ("protected_refs", FORGE_PROTECTS_SINCE),
    ("combined_status", "0.5"),
    ("approve_public_targets", "0.6"),
    ("held_senders", "0.6"),
];

/// From this edition on, an empty `protected_refs` lets the forge decide.
const FORGE_PROTECTS_SINCE: &str = "0.4";
/// Matches no branch, so that only the default branch is protected. A file does not have that branch's name.
const NO_BRANCH: &str = "refs/heads/.none";

struct Edition {
    name: String,
    kept_options: Vec<(&'static str, Value)>,
}

/// Takes the key out of a file, and keeps what it stood for in options. Returns warnings.
pub(super) fn migrate_file(
    file: &mut Values,
    stored: &Entries,
    prunes: bool,
) -> Result<Vec<String>, Problem> {
    let mut of_cluster = None;
    if let Some(Value::Object(table)) = file.get_mut("cluster") {
        of_cluster = take_edition(table, "cluster")?;
        if table.is_empty() {
            file.remove("cluster");
        }
    }

    let mut is_old = of_cluster.is_some();
    let mut ignored = Vec::new();
    for (name, table) in file.get_mut("repos").and_then(Value::as_object_mut).into_iter().flatten() {
        let Value::Object(table) = table else { continue };
        let key = Key::new(&catalog::REPO, &[name]);
        let own = take_edition(table, &key.to_string())?;
        if let Some(edition) = &own {
            is_old = true;
            ignored.extend(edition.drop_replaced_defaults(table));
        }

        let Some(edition) = own.as_ref().or(of_cluster.as_ref()) else { continue };
        match stored.get(&key) {
            Some(stored) => edition.keep_in_stored_repo(table, stored, own.is_some(), prunes),
            None => edition.keep_in_new_repo(table),
        }
    }

    let mut warnings = Vec::new();
    if is_old {
        warnings
            .push(format!("the key {KEY} is obsolete; once the cluster runs 0.7, export the settings again"));
    }
    if !ignored.is_empty() {
        ignored.sort_unstable();
        ignored.dedup();
        warnings.push(format!("ignored the old defaults of {} next to the key {KEY}", ignored.join(", ")));
    }
    Ok(warnings)
}

fn take_edition(table: &mut Values, place: &str) -> Result<Option<Edition>, Problem> {
    let Some(value) = table.remove(KEY) else { return Ok(None) };
    let name = value.as_str().unwrap_or_default().trim();
    let Some(kept_options) = kept_options(name) else {
        let why = "expected a text from 0.2 to 0.6, or leave this obsolete key out";
        return Err(Problem::invalid(&format!("{place}.{KEY}"), why));
    };
    Ok(Some(Edition { name: name.to_owned(), kept_options }))
}

impl Edition {
    /// All names have the form `0.N`, so they sort as texts.
    fn is_before(&self, other: &str) -> bool {
        self.name.as_str() < other
    }

    /// Returns the names of the options that it has dropped.
    fn drop_replaced_defaults(&self, table: &mut Values) -> Vec<&'static str> {
        let mut dropped = Vec::new();
        for (option, since) in REPLACED_DEFAULTS {
            let is_off = table.get(option).is_some_and(|value| *value == false || *value == json!([]));
            // Only a connection brings protected branches, so the migration has left the list of others alone.
            let is_replaced = option != PROTECTED_REFS.row.key() || has_connection(table);
            if is_off && is_replaced && self.is_before(since) {
                table.remove(option);
                dropped.push(option);
            }
        }
        dropped
    }

    fn keep_in_new_repo(&self, table: &mut Values) {
        for (option, kept) in &self.kept_options {
            set_if_unset(table, option, kept);
        }
        if self.is_before(FORGE_PROTECTS_SINCE) && has_connection(table) {
            set_if_unset(table, PROTECTED_REFS.row.key(), &json!([NO_BRANCH]));
        }
    }

    /// An omitted option keeps its stored value, unless pruning unsets it. `is_own` is false for the cluster's edition,
    /// which is only that of new repositories, and so leaves an unset option alone.
    fn keep_in_stored_repo(&self, table: &mut Values, stored: &Values, is_own: bool, prunes: bool) {
        for (option, kept) in &self.kept_options {
            let is_optional = options::find(option).is_some_and(|row| row.field.is_optional);
            let is_unset_by_file = is_optional && table.get(*option).map_or(prunes, Value::is_null);
            let needs_value = match stored.get(*option) {
                Some(value) => is_unset_by_file || value == kept,
                None => is_own,
            };
            if needs_value {
                set_if_unset(table, option, kept);
            }
        }
    }
}

fn has_connection(table: &Values) -> bool {
    table.get("connection").is_some_and(Value::is_string)
}

fn set_if_unset(table: &mut Values, option: &str, value: &Value) {
    if table.get(option).is_none_or(Value::is_null) {
        table.insert(option.to_owned(), value.clone());
    }
}

/// Adds a change of the cluster's or a repository's edition to the description of an audit record's change.
pub(super) fn describe_switch(change: &SettingChange, views: &mut Vec<SettingChangeView>) {
    let (key, old, new) = match (&change.old, &change.new) {
        (Some(StoredSetting::OldDefaults(old)), Some(StoredSetting::OldDefaults(new))) => {
            ("cluster".to_owned(), *old, *new)
        }
        (Some(StoredSetting::Repo(old)), Some(StoredSetting::Repo(new))) => {
            let key = Key::new(&catalog::REPO, &[new.repo.name.as_str()]);
            (key.to_string(), old.repo.preset(), new.repo.preset())
        }
        _ => return,
    };
    if old == new {
        return;
    }

    let field =
        FieldChange { name: KEY.to_owned(), old: old.to_string().into(), new: new.to_string().into() };
    match views.iter_mut().find(|view| view.key == key) {
        Some(view) => view.fields.insert(0, field),
        None => views.push(SettingChangeView {
            key,
            action: SettingAction::Changed,
            fields: vec![field],
            secrets: Vec::new(),
        }),
    }
}
