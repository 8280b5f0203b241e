//! What a job's workflow file states about its rights. The job's stored contexts, which are JSON, have it.

use std::collections::BTreeMap;

use domain::{CALLED_WORKFLOW, JobId};
use serde::Deserialize;

use crate::JobView;

#[derive(Deserialize)]
struct Contexts {
    permissions: Option<serde_json::Value>,
}

impl JobView {
    /// Returns the job's `permissions`, each `read` or `write`. Returns None if the workflow file has no such key.
    #[must_use]
    pub fn stated_permissions(&self, job: JobId) -> Option<BTreeMap<String, String>> {
        parse_permissions(self.contexts().get(&job)?)
    }

    /// Returns whether a workflow of another repository defines the job. Only such a workflow is stored with a commit.
    pub(crate) fn is_from_other_repository(&self, job: JobId) -> bool {
        let contexts =
            self.contexts().get(&job).and_then(|text| serde_json::from_str::<serde_json::Value>(text).ok());
        contexts.is_some_and(|all| {
            all[CALLED_WORKFLOW]["commit"].as_str().is_some_and(|commit| !commit.is_empty())
        })
    }
}

/// Permissions of an unexpected form grant nothing.
pub fn parse_permissions(contexts: &str) -> Option<BTreeMap<String, String>> {
    let Contexts { permissions } = serde_json::from_str(contexts).ok()?;
    Some(serde_json::from_value(permissions?).unwrap_or_default())
}

/// Returns whether release 0.3 takes a job to ask for an identity token. A matrix key of that name matches too.
///
/// This must stay a search of the text. It decides whether entries of that release are refused, so a more exact
/// answer would let nodes reach different states from one log.
pub(crate) fn mentions_identity(view: &JobView, job: JobId) -> bool {
    view.contexts().get(&job).is_some_and(|json| json.contains(r#""id-token""#))
}
