//! Stores the settings that override the nodes' files.

use std::collections::BTreeSet;

use domain::settings::section_of;
use serde_json::Value;

use super::{NO_SECRET, Writer};
use crate::dto::ConfigChanges;
use crate::problem::Problem;
use crate::settings::{Key, Topic};

impl Writer<'_> {
    /// Stores and removes all of them with one command, because they are checked against each other.
    pub(super) async fn put_config(&mut self) -> Result<(), Problem> {
        let plan = self.plan;
        let is_config = |key: &&Key| key.kind().topic == Topic::Config;
        if !plan.listed.keys().chain(&plan.removals).any(|key| is_config(&key)) {
            return Ok(());
        }

        let secrets = self.call.api.config.list().into_iter().filter(|setting| setting.secret);
        let secrets = BTreeSet::from_iter(secrets.map(|setting| setting.name));

        let mut changes = ConfigChanges::default();
        let mut incomplete_sections = Vec::new();
        for key in plan.listed.keys().filter(is_config) {
            let name = name_of(key);
            if !secrets.contains(&name) {
                changes.set.extend(self.changed_value(key)?.map(|text| (name, text)));
            } else if !plan.listed[key].is_empty() {
                let why =
                    format!("move this secret to the file of secrets (--secrets), and write [{key}] here");
                return Err(Problem::invalid(&key.to_string(), why));
            } else if let Some(secret) = self.secret(key, "secret", self.stored.contains_key(key)) {
                self.call.api.check_can_seal()?;
                changes.set.insert(name, secret);
            } else if !self.stored.contains_key(key) {
                self.report_missing(key, "", NO_SECRET);
                incomplete_sections.push(section_of(&name).to_owned());
            }
        }
        // A server without its credential would be refused.
        changes.set.retain(|name, _| !incomplete_sections.iter().any(|section| section_of(name) == section));

        for key in plan.removals.iter().filter(is_config) {
            changes.unset.push(name_of(key));
            if plan.prunes {
                let sentence = format!(
                    "removing {key} lets the files of the nodes apply again, which may keep less or allow more"
                );
                self.report.lifted_protections.push(sentence);
            }
        }

        if changes.set.is_empty() && changes.unset.is_empty() {
            return Ok(());
        }
        crate::operations::config::check_public_url(self.call, &changes).await?;
        self.commit(self.call.api.config.prepare(&changes)?.into()).await
    }

    /// Returns a listed value as `troupe cluster set` takes it, unless it is stored.
    fn changed_value(&self, key: &Key) -> Result<Option<String>, Problem> {
        let invalid = |why: &str| Problem::invalid(&key.to_string(), why);
        if self.plan.secrets.contains_key(key) {
            return Err(invalid("move this to the settings, because it is not a secret"));
        }

        let values = &self.plan.listed[key];
        let text = values.get("value").and_then(as_typed);
        let text =
            text.ok_or_else(|| invalid("expected text, a whole number, true, false or a list of names"))?;
        Ok(Some(text).filter(|_| !self.is_stored(key, values)))
    }
}

fn name_of(key: &Key) -> String {
    key.path()[1..].join(".")
}

fn as_typed(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
        Value::Array(items) => {
            let names = items.iter().map(|item| item.as_str().filter(|name| !name.contains(',')));
            Some(names.collect::<Option<Vec<_>>>()?.join(","))
        }
        Value::Null | Value::Object(_) => None,
    }
}
