//! Builds the commands that copy variables, environments and run numbers, and map labels. What the cluster has already
//! stays.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::ValueScope;
use domain::{RepoId, RunsOnTarget};
use forge_api::actions::ForgeEnvironment;
use forge_sync::RuleCopier;
use state_machine::{Command, ContinueRunNumbers, PutPolicy, StoreVariable};
use workflow::prerequisites::Prerequisite;

use super::facts::Facts;
use crate::query::Queries;

pub(crate) struct Copy {
    /// Such as `variable REGION`.
    pub what: String,
    pub command: Command,
}

pub(crate) struct Copier<'a> {
    pub queries: &'a Queries,
    pub rules: RuleCopier,
    /// For a repository that is not enabled, any id that the state lacks.
    pub id: RepoId,
    pub copies: Vec<Copy>,
    pub warnings: Vec<String>,
}

impl Copier<'_> {
    pub(crate) fn plan(&mut self, facts: &Facts) {
        for environment in facts.environments.iter().flatten() {
            self.environment(environment);
            if let Some(values) = facts.environment_values.get(&environment.name) {
                self.variables(
                    &ValueScope::Environment(self.id, environment.name.clone()),
                    &values.variables,
                );
            }
        }
        facts.values.iter().for_each(|values| self.variables(&ValueScope::Repo(self.id), &values.variables));
        for (path, last) in &facts.last_run_numbers {
            if *last >= self.queries.next_workflow_run_number(self.id, path) {
                let command = ContinueRunNumbers { repo: self.id, path: path.clone(), last: *last }.into();
                self.copies.push(Copy { what: format!("run number {last} of {path}"), command });
            }
        }
    }

    /// Maps each label that no node has to the nearest one. Only an administrator may do that.
    pub(crate) fn plan_labels(&mut self, facts: &Facts) {
        let mut policy = self.queries.stored_policy().clone();
        let mut entries = Vec::new();
        for (needed, _) in facts.workflows.iter().flat_map(|workflow| &workflow.prerequisites) {
            if let Prerequisite::Label(label) = needed
                && let Some((pattern, nearest)) = self.queries.suggest_mapping(label)
                && !policy.runs_on.contains_key(&pattern)
            {
                entries.push(format!("{pattern} as {nearest}"));
                policy
                    .runs_on
                    .insert(pattern, RunsOnTarget { labels: [nearest].into(), ..Default::default() });
            }
        }

        if !entries.is_empty() {
            let what = format!("runs-on {}, for all repositories", entries.join(", "));
            self.copies.push(Copy { what, command: PutPolicy { policy: Arc::new(policy) }.into() });
        }
    }

    fn variables(&mut self, scope: &ValueScope, all: &BTreeMap<String, String>) {
        let known = self.queries.variables_in(scope);
        for (name, value) in all {
            let what = format!("variable {}", scope.qualify(name));
            match known.get(name.as_str()) {
                Some(known) if known == value => {}
                Some(_) => {
                    self.warnings.push(format!("{what} has another value in the forge; the one here stays"))
                }
                None => {
                    let command =
                        StoreVariable { scope: scope.clone(), name: name.clone(), value: value.clone() }
                            .into();
                    self.copies.push(Copy { what, command });
                }
            }
        }
    }

    fn environment(&mut self, source: &ForgeEnvironment) {
        let name = &source.name;
        if self.queries.environment(self.id, name).is_none() {
            let command = self.rules.copy(source).into();
            self.copies.push(Copy { what: format!("environment {name}"), command });
        } else if let Some(put) = self.rules.update_reviewers(source) {
            self.copies.push(Copy { what: format!("reviewers of {name}"), command: put.into() });
        }
        self.warnings.append(&mut self.rules.warnings);
    }
}
