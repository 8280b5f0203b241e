//! Reads the matrix values and the inputs of jobs.

use std::collections::BTreeMap;

use domain::JobId;
use serde_json::Value;

use super::RunQueries;

impl RunQueries {
    /// Returns a job's `matrix` context, in which the fields of an object have keys such as `target.os`. Empty unless
    /// the job is a member of a matrix.
    pub fn matrix_values(&self, id: JobId) -> BTreeMap<String, String> {
        self.context_values(id, "matrix")
    }

    /// Returns the values of one of a job's stored contexts, with the keys of [`Self::matrix_values`].
    pub(super) fn context_values(&self, id: JobId, context: &str) -> BTreeMap<String, String> {
        let stored = self.job(id).and_then(|_| self.state.contexts.get(&id));
        let contexts = stored.and_then(|json| serde_json::from_str::<BTreeMap<String, Value>>(json).ok());
        let Some(Value::Object(entries)) = contexts.and_then(|mut all| all.remove(context)) else {
            return BTreeMap::new();
        };

        let mut pending = Vec::from_iter(entries);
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
