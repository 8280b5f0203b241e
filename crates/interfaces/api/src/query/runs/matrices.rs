//! Reads the matrix values of jobs.

use std::collections::BTreeMap;

use domain::JobId;
use serde::Deserialize;
use serde_json::Value;

use super::RunQueries;

#[derive(Deserialize)]
struct Contexts {
    matrix: BTreeMap<String, Value>,
}

impl RunQueries {
    /// Returns a job's `matrix` context, in which the fields of an object have keys such as `target.os`. Empty unless
    /// the job is a member of a matrix.
    pub fn matrix_values(&self, id: JobId) -> BTreeMap<String, String> {
        let stored = self.job(id).and_then(|_| self.state.contexts.get(&id));
        let contexts = stored.and_then(|json| serde_json::from_str::<Contexts>(json).ok());
        let mut pending = Vec::from_iter(contexts.into_iter().flat_map(|contexts| contexts.matrix));
        let mut values = BTreeMap::new();
        while let Some((key, value)) = pending.pop() {
            match value {
                Value::Object(fields) => {
                    pending
                        .extend(fields.into_iter().map(|(field, value)| (format!("{key}.{field}"), value)));
                }
                Value::String(text) => _ = values.insert(key, text),
                other => _ = values.insert(key, other.to_string()),
            }
        }
        values
    }
}
