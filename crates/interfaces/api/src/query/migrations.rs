//! Says what the cluster has already for a repository that moves here.

use std::collections::BTreeMap;

use cluster_state::ValueScope;
use domain::{Labels, RepoId, Shadow};

use super::Queries;

impl Queries {
    pub(crate) fn shadow(&self, repo: RepoId) -> Option<Shadow> {
        self.state.repo_status(repo).shadow
    }

    pub(crate) fn next_workflow_run_number(&self, repo: RepoId, path: &str) -> u64 {
        self.state.next_workflow_run_number(repo, path)
    }

    pub(crate) fn is_workflow_disabled(&self, repo: RepoId, path: &str) -> bool {
        self.state.is_workflow_disabled(repo, path)
    }

    pub fn variables_in(&self, scope: &ValueScope) -> BTreeMap<&str, &str> {
        BTreeMap::from_iter(self.state.variables_in(scope))
    }

    /// Returns whether a repository with this name gets the secret from a prefix.
    pub(crate) fn has_prefix_secret(&self, repo_name: &str, name: &str) -> bool {
        self.state
            .prefix_secrets
            .iter()
            .any(|((prefix, known), _)| **known == *name && repo_name.starts_with(&**prefix))
    }

    pub(crate) fn offers_label(&self, label: &str) -> bool {
        self.state.offered_labels().flat_map(Labels::iter).any(|offered| offered.eq_ignore_ascii_case(label))
    }

    /// Returns whether a node has the label, or the policy says what it stands for.
    pub(crate) fn serves_label(&self, label: &str) -> bool {
        self.offers_label(label) || self.state.policy().runs_on_target(label, self.state.release).is_some()
    }

    /// Returns a key for the policy's table `runs_on` and the nearest label, unless the policy has settled the label.
    pub(crate) fn suggest_mapping(&self, label: &str) -> Option<(String, String)> {
        let is_listed = self.state.policy().missing_labels.find(&Labels::from_iter([label])).is_some();
        if is_listed || self.serves_label(label) {
            return None;
        }
        cluster_state::suggest_mapping(label, self.state.offered_labels())
    }

    pub(crate) fn stored_policy(&self) -> &domain::Policy {
        self.state.policy()
    }

    pub(crate) fn skips_missing_labels(&self) -> bool {
        !self.state.policy().missing_labels.skip.is_empty()
    }
}
