//! Builds the conditions of a query, and the values of ids.

use domain::{JobId, RepoId};
use rusqlite::types::Value;

pub(super) fn id_value(id: u128) -> Value {
    Value::Blob(id.to_be_bytes().into())
}

pub(super) fn job_value(JobId { run, index }: JobId) -> Value {
    Value::Blob([&run.0.to_be_bytes()[..], &index.to_be_bytes()].concat())
}

pub(super) fn repo_value(repo: Option<RepoId>) -> Value {
    repo.map_or(Value::Blob(Vec::new()), |repo| id_value(repo.0))
}

pub(super) fn text(text: &str) -> Value {
    Value::Text(text.to_owned())
}

/// SQLite's integers have a sign. No stored number comes near their limit.
pub(super) fn number(number: u64) -> Value {
    Value::Integer(number.try_into().unwrap_or(i64::MAX))
}

/// Users' text is only ever among the values.
#[derive(Debug, Default)]
pub(super) struct Conditions {
    /// Begins with ` AND` unless it is empty.
    pub(super) sql: String,
    pub(super) values: Vec<Value>,
}

impl Conditions {
    pub(super) fn add(&mut self, sql: &str, values: impl IntoIterator<Item = Value>) {
        self.sql.extend([" AND (", sql, ")"]);
        self.values.extend(values);
    }
}
