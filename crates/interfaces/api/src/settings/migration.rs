//! Reads what releases up to 0.6 have stored about editions: the key in settings files, and audit records.
//!
//! A file is migrated as its cluster was. So applying an old export to that cluster changes nothing, and the jobs of a
//! new cluster get no access that the migration has withheld.

use cluster_state::options::{self, PROTECTED_REFS};
use cluster_state::replay::{NO_BRANCH, find_preset, kept_options, replaced_options};
use domain::replay::{OldRule, Preset};
use domain::{SettingChange, StoredSetting};
use serde_json::{Value, json};

use super::{Entries, Key, Values, catalog};
use crate::dto::stored_settings::{FieldChange, SettingAction, SettingChangeView};
use crate::problem::Problem;

const KEY: &str = "edition";

struct Edition(Preset);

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
    let Some(preset) = value.as_str().and_then(find_preset) else {
        let why = "expected a text from 0.2 to 0.6, or leave this obsolete key out";
        return Err(Problem::invalid(&format!("{place}.{KEY}"), why));
    };
    Ok(Some(Edition(preset)))
}

impl Edition {
    /// Returns whether an empty `protected_refs` would now let the forge decide, which it did not in this edition.
    fn ignored_forge(&self, table: &Values) -> bool {
        self.0.follows(OldRule::IgnoredForgeState) && table.get("connection").is_some_and(Value::is_string)
    }

    /// Returns the names of the options that it has dropped.
    fn drop_replaced_defaults(&self, table: &mut Values) -> Vec<&'static str> {
        let mut replaced = replaced_options(self.0);
        if self.ignored_forge(table) {
            replaced.push((PROTECTED_REFS.row.key(), json!([])));
        }

        let mut dropped = Vec::new();
        for (option, old) in replaced {
            if table.get(option) == Some(&old) {
                table.remove(option);
                dropped.push(option);
            }
        }
        dropped
    }

    fn keep_in_new_repo(&self, table: &mut Values) {
        for (option, kept) in &kept_options(self.0) {
            set_if_unset(table, option, kept);
        }
        if self.ignored_forge(table) {
            // Only the default branch stays protected, and a file does not have that branch's name.
            set_if_unset(table, PROTECTED_REFS.row.key(), &json!([NO_BRANCH]));
        }
    }

    /// An omitted option keeps its stored value, unless pruning unsets it. `is_own` is false for the cluster's edition,
    /// which is only that of new repositories, and so leaves an unset option alone.
    fn keep_in_stored_repo(&self, table: &mut Values, stored: &Values, is_own: bool, prunes: bool) {
        for (option, kept) in &kept_options(self.0) {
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
