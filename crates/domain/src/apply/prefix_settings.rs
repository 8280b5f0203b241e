//! Secrets and variables of all repositories whose names begin with a prefix. Prefixes are stored without their
//! `*`.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult, invalid, not_found, secrets, variables};
use crate::limits::{MAX_PREFIX_SETTINGS, MAX_SEALED_BYTES, MAX_SECRETS};
use crate::{
    Authority, ClusterState, PrefixSecret, Refusal, Reply, RepoName, Right, Sealed, SecretLimits, Subject,
    Table, names, shared_str,
};

type Key = (Arc<str>, Arc<str>);

/// Sets a secret's value, its restrictions, or both. What is None stays as it is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutPrefixSecret {
    pub prefix: String,
    pub name: String,
    pub value: Option<Sealed>,
    pub limits: Option<SecretLimits>,
}

impl ApplyCommand for PutPrefixSecret {
    const ADDS_WORK: bool = true;

    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Own)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let key = context.prefix_key(&self.prefix, &self.name)?;
        secrets::check_name(&self.name)?;
        let table = &context.state.prefix_secrets;
        let known = table.get(&key);
        let value = self.value.as_ref().or(known.map(|known| &known.value));
        let value = value.ok_or_else(|| not_found("secret", &self.name))?.clone();
        let limits = self.limits.as_ref().or(known.map(|known| &known.limits)).cloned().unwrap_or_default();
        limits.check()?;
        if value.0.len() > MAX_SEALED_BYTES {
            return Err(invalid("value", format!("more than {MAX_SEALED_BYTES} bytes when sealed")));
        }
        if known.is_none() && of_prefix(table, &self.prefix).count() >= MAX_SECRETS {
            return Err(invalid("name", format!("there are {MAX_SECRETS} secrets, which is the limit")));
        }
        check_total(table, &key)?;
        context.state.prefix_secrets.insert(key, PrefixSecret { value, limits });
        Ok(Reply::Done)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovePrefixSecret {
    pub prefix: String,
    pub name: String,
}

impl ApplyCommand for RemovePrefixSecret {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Own)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let key = context.prefix_key(&self.prefix, &self.name)?;
        context
            .state
            .prefix_secrets
            .remove(&key)
            .map(|_| Reply::Done)
            .ok_or_else(|| not_found("secret", &self.name))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutPrefixVariable {
    pub prefix: String,
    pub name: String,
    pub value: String,
}

impl ApplyCommand for PutPrefixVariable {
    const ADDS_WORK: bool = true;

    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Own)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let key = context.prefix_key(&self.prefix, &self.name)?;
        variables::check(&self.name, &self.value, context.state.variables_of_prefix(&self.prefix), "prefix")?;
        check_total(&context.state.prefix_variables, &key)?;
        context.state.prefix_variables.insert(key, shared_str(&self.value));
        Ok(Reply::Done)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovePrefixVariable {
    pub prefix: String,
    pub name: String,
}

impl ApplyCommand for RemovePrefixVariable {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Own)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let key = context.prefix_key(&self.prefix, &self.name)?;
        let removed = context.state.prefix_variables.remove(&key);
        removed.map(|_| Reply::Done).ok_or_else(|| not_found("variable", &self.name))
    }
}

impl ApplyContext<'_> {
    /// Returns a setting's key, after checking that whoever asks maintains the whole prefix.
    fn prefix_key(&self, prefix: &str, name: &str) -> Result<Key, Refusal> {
        names::check_patterns(&[format!("{prefix}*")]).map_err(|why| invalid("prefix", why))?;
        if self.permissions().right_for_prefix(prefix) != Some(Right::Admin) {
            return Err(invalid("prefix", "this needs the role maintainer for the whole prefix"));
        }
        Ok((shared_str(prefix), shared_str(name)))
    }
}

fn check_total<V: Clone + std::hash::Hash>(table: &Table<Key, V>, key: &Key) -> Result<(), Refusal> {
    if table.len() < MAX_PREFIX_SETTINGS || table.contains(key) {
        return Ok(());
    }
    Err(invalid("name", format!("all prefixes together have {MAX_PREFIX_SETTINGS}, which is the limit")))
}

fn of_prefix<'a, V: Clone + std::hash::Hash>(
    table: &'a Table<Key, V>,
    prefix: &'a str,
) -> impl Iterator<Item = (&'a str, &'a V)> {
    let from = table.range((shared_str(prefix), shared_str(""))..);
    from.take_while(move |((of, _), _)| **of == *prefix).map(|((_, name), value)| (&**name, value))
}

impl ClusterState {
    pub fn secrets_of_prefix<'a>(
        &'a self,
        prefix: &'a str,
    ) -> impl Iterator<Item = (&'a str, &'a PrefixSecret)> {
        of_prefix(&self.prefix_secrets, prefix)
    }

    pub fn variables_of_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        of_prefix(&self.prefix_variables, prefix).map(|(name, value)| (name, &**value))
    }

    /// Returns the prefixes of a name that have secrets or variables, shortest first. Later ones override earlier
    /// ones.
    pub fn prefixes_of<'a>(&'a self, repo: &'a RepoName) -> impl Iterator<Item = &'a str> {
        let (name, has_any) =
            (repo.as_str(), !self.prefix_secrets.is_empty() || !self.prefix_variables.is_empty());
        let is_used = |prefix: &&'a str| {
            self.secrets_of_prefix(prefix).next().is_some()
                || self.variables_of_prefix(prefix).next().is_some()
        };
        (0..=name.len()).take_while(move |_| has_any).map(|end| &name[..end]).filter(is_used)
    }
}
