//! Says what the cluster has already for a repository that moves here.

use std::collections::BTreeMap;

use cluster_state::ValueScope;
use domain::{Labels, Person, PersonId, RepoId, Shadow};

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

    pub(crate) fn people(&self) -> impl Iterator<Item = (&PersonId, &Person)> {
        self.state.people.iter()
    }

    pub(crate) fn offers_label(&self, label: &str) -> bool {
        self.state.offered_labels().flat_map(Labels::iter).any(|offered| offered.eq_ignore_ascii_case(label))
    }

    pub(crate) fn skips_missing_labels(&self) -> bool {
        !self.state.policy().missing_labels.skip.is_empty()
    }
}
