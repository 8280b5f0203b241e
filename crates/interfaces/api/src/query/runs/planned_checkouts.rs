//! Says what a job would check out if it started now.

use std::collections::BTreeSet;

use domain::{Action, BuiltinAction, JobId, Material, Run};

use super::RunQueries;
use crate::dto::{CheckoutView, DeploymentRecord};

const BRANCHES: &str = "refs/heads/";

impl RunQueries {
    /// Returns what a job would deploy, unless it is a rollback. `previous` is the deployment that it replaces.
    pub(crate) fn planned_record(&self, id: JobId, previous: Option<JobId>) -> DeploymentRecord {
        let record = DeploymentRecord { checkouts: Vec::new(), commit: None, ..self.deployment_record(id) };
        let Some(run) = self.run(id.run) else { return record };
        let refs = self.planned_refs(id, previous);
        let is_only_source = refs.len() == 1 && !self.downloads_artifacts(id);

        // Another branch beside the run's commit, such as `gh-pages`, is not what the job deploys.
        let deployed = refs.iter().filter(|name| is_only_source || **name == run.event.git_ref);
        let checkouts = Vec::from_iter(deployed.filter_map(|name| self.moved_branch(run, name)));
        let commit = checkouts.first().filter(|_| is_only_source).map(|one| one.commit.clone());
        DeploymentRecord { checkouts, commit, ..record }
    }

    fn moved_branch(&self, run: &Run, git_ref: &str) -> Option<CheckoutView> {
        let head = self.state.ref_history(run.repo?, git_ref)?.head()?;
        (git_ref.starts_with(BRANCHES) && **head != *run.event.commit).then(|| CheckoutView {
            repository: None,
            git_ref: git_ref.to_owned(),
            commit: head.to_string(),
        })
    }

    /// Returns the full refs that a job checks out of its repository. An empty one is the run's commit, or unknown.
    /// The record of the same steps also knows what an action checks out, and what other expressions gave.
    fn planned_refs(&self, id: JobId, previous: Option<JobId>) -> BTreeSet<String> {
        let written = self.written_refs(id);
        let defined = BTreeSet::from_iter(
            written.iter().map(|text| self.branch_named_by(id, text).unwrap_or_default()),
        );
        let ref_of = |id: JobId| self.run(id.run).map(|run| &run.event.git_ref);
        let is_alike = |other: &JobId| {
            self.job(*other).map(|job| &job.key) == self.job(id).map(|job| &job.key)
                && ref_of(*other) == ref_of(id)
                && self.written_refs(*other) == written
        };

        match previous.filter(is_alike) {
            Some(previous) if defined.iter().all(String::is_empty) => {
                self.state.checkouts(previous).filter_map(recorded_ref).collect()
            }
            _ => defined,
        }
    }

    /// Returns the `ref` of each step that checks out the job's own repository, as the workflow writes it.
    fn written_refs(&self, id: JobId) -> Vec<String> {
        let mut all = Vec::new();
        for step in self.step_specs(id) {
            let Action::Native { what: BuiltinAction::Checkout, with, .. } = &step.action else { continue };
            let input = |wanted| {
                let found = with.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted));
                found.map_or("", |(_, value)| value.trim())
            };
            if input("repository").is_empty() || expression(input("repository")) == Some("github.repository")
            {
                all.push(input("ref").to_owned());
            }
        }
        all
    }

    /// Returns the full ref that a checkout's `ref` stands for, if that is a branch.
    fn branch_named_by(&self, id: JobId, text: &str) -> Option<String> {
        let run = self.run(id.run)?;
        let name = match expression(text).and_then(|path| path.rsplit_once('.')) {
            None => text.to_owned(),
            Some(("github" | "github.event", "ref") | ("github", "ref_name")) => run.event.git_ref.clone(),
            Some(("inputs" | "github.event.inputs", name)) => {
                self.deployment_record(id).inputs.remove(name)?
            }
            Some(("matrix", name)) => self.matrix_values(id).remove(name)?,
            Some(_) => return None,
        };

        let git_ref = format!("{BRANCHES}{}", name.strip_prefix(BRANCHES).unwrap_or(&name));
        self.state.ref_history(run.repo?, &git_ref).is_some().then_some(git_ref)
    }

    fn downloads_artifacts(&self, id: JobId) -> bool {
        let steps = self.step_specs(id);
        steps
            .iter()
            .any(|step| matches!(step.action, Action::Native { what: BuiltinAction::DownloadArtifact, .. }))
    }
}

/// Returns what is between the braces, if the whole text is in them.
fn expression(text: &str) -> Option<&str> {
    Some(text.strip_prefix("${{")?.strip_suffix("}}")?.trim())
}

/// Returns None for another repository. A checkout without a `ref` gets the run's commit, wherever its branch is.
fn recorded_ref(source: &Material) -> Option<String> {
    match source.repository_and_ref() {
        (Material::OWN_REPOSITORY, "") => Some(String::new()),
        (Material::OWN_REPOSITORY, _) => Some(source.resolved_ref().to_owned()),
        _ => None,
    }
}
