//! Stores the variables and secrets of repositories, environments and name prefixes.

use cluster_state::ValueScope;
use domain::RepoName;
use state_machine::{StoreSecret, StoreVariable};

use super::{NO_SECRET, Writer, text, to_request};
use crate::dto::SecretLimitsView;
use crate::operations::secrets::{check_name, check_value, seal_value};
use crate::problem::Problem;
use crate::settings::{Key, Values};

impl Writer<'_> {
    pub(super) fn scope(&self, key: &Key) -> Result<ValueScope, Problem> {
        let Some(pattern) = key.name_in("shared") else {
            return Ok(ValueScope::in_repo(
                self.repo_id(key)?,
                key.name_in("environments").map(str::to_owned),
            ));
        };
        let prefix =
            pattern.strip_suffix('*').filter(|prefix| format!("{prefix}x").parse::<RepoName>().is_ok());
        let prefix =
            prefix.ok_or_else(|| Problem::invalid("shared", "expected a prefix such as \"acme/*\""))?;
        Ok(ValueScope::Prefix(prefix.to_owned()))
    }

    pub(super) async fn put_variable(&mut self, key: &Key, values: &Values) -> Result<(), Problem> {
        let command = StoreVariable {
            scope: self.scope(key)?,
            name: check_name(key.name().to_owned(), "variable")?,
            value: text(values, "value").unwrap_or_default().to_owned(),
        };
        self.warn(key, self.queries.scope_warnings(&command.scope));
        self.commit(command.into()).await
    }

    pub(super) async fn put_secret(&mut self, key: &Key, values: Values) -> Result<(), Problem> {
        let scope = self.scope(key)?;
        let name = check_name(key.name().to_owned(), "secret")?;
        let limits =
            to_request::<SecretLimitsView>(values)?.parse().map_err(|why| Problem::invalid("events", why))?;
        let is_stored = self.stored.contains_key(key);
        let value = match self.secret(key, "value", is_stored) {
            Some(value) => {
                check_value(&value)?;
                Some(seal_value(self.call.api, &self.queries, &scope, &name, &value)?)
            }
            None if is_stored => None,
            None => {
                self.report_missing(key, "value", NO_SECRET);
                return Ok(());
            }
        };
        self.commit(StoreSecret { scope, name, value, limits: Some(limits) }.into()).await
    }
}
