//! Says for each workflow whether it runs here, what it needs, or why it must stay.

use std::collections::{BTreeMap, BTreeSet};

use cluster_state::ValueScope;
use domain::RepoId;
use expansion::isolation::tasks::SurveyedWorkflow;
use workflow::prerequisites::{GitHubFeature, Prerequisite};

use super::facts::Facts;
use crate::dto::{MissingSecretView, Readiness, WorkflowReadinessView};
use crate::query::Queries;

/// A repository and the cluster that it moves to.
pub(crate) struct Destination<'a> {
    pub queries: &'a Queries,
    /// None until it is enabled.
    pub id: Option<RepoId>,
    pub name: &'a str,
    pub is_on_github: bool,
    pub issues_identity_tokens: bool,
}

impl Destination<'_> {
    fn has_secret(&self, name: &str, environment: Option<&str>) -> bool {
        let has_in = |scope: ValueScope| self.queries.secret_names(&scope).iter().any(|known| known == name);
        match environment {
            Some(environment) => {
                self.id.is_some_and(|id| has_in(ValueScope::Environment(id, environment.to_owned())))
            }
            None => {
                self.id.is_some_and(|id| has_in(ValueScope::Repo(id)))
                    || self.queries.has_prefix_secret(self.name, name)
            }
        }
    }
}

/// Returns the secrets that workflows use, wherever the forge has them. One that it lacks is empty there too.
pub(crate) fn missing_secrets(to: &Destination<'_>, facts: &Facts) -> Vec<MissingSecretView> {
    let all = facts.workflows.iter().flat_map(|workflow| &workflow.prerequisites);
    let used = BTreeSet::from_iter(
        all.filter_map(|(one, _)| if let Prerequisite::Secret(name) = one { Some(name) } else { None }),
    );
    // GitLab has no Actions, and so knows none.
    let known = facts.values.as_ref().filter(|values| to.is_on_github || !values.secrets.is_empty());
    let of_repo = used.into_iter().filter(|name| known.is_none_or(|values| values.secrets.contains(*name)));
    let of_environments = facts
        .environment_values
        .iter()
        .flat_map(|(environment, values)| values.secrets.iter().map(move |name| (name, Some(environment))));
    let missing = of_repo
        .map(|name| (name, None))
        .chain(of_environments)
        .filter(|(name, environment)| !to.has_secret(name, environment.map(String::as_str)));
    missing
        .map(|(name, environment)| MissingSecretView {
            name: name.clone(),
            environment: environment.cloned(),
            shared: environment.is_none() && known.is_some_and(|values| values.shared_secrets.contains(name)),
        })
        .collect()
}

pub(crate) fn judge(
    to: &Destination<'_>,
    facts: &Facts,
    missing: &[MissingSecretView],
    workflow: &SurveyedWorkflow,
) -> WorkflowReadinessView {
    let mut notes =
        BTreeMap::from_iter(workflow.errors.iter().map(|error| (error.clone(), Readiness::Stays)));
    for (prerequisite, cause) in &workflow.prerequisites {
        let needs = |text: String| (text, Readiness::Needs);
        notes.extend(match prerequisite {
            Prerequisite::Secret(name) => {
                missing.iter().any(|one| one.name == *name).then(|| needs(format!("enter the secret {name}")))
            }
            Prerequisite::Variable(name) => {
                facts.values.is_none().then(|| needs(format!("copy the variable {name} by hand")))
            }
            Prerequisite::Environment(name) => facts
                .environments
                .is_none()
                .then(|| needs(format!("copy the rules of the environment {name} by hand"))),
            Prerequisite::Label(label) if to.queries.serves_label(label) => None,
            Prerequisite::Label(label) => Some(needs(match to.queries.suggest_mapping(label) {
                Some((_, nearest)) => format!("let an administrator map the label {label} to {nearest}"),
                None => format!("add the label {label} to a node"),
            })),
            Prerequisite::IdentityToken => Some(needs(format!(
                "{}let the other side trust this cluster's identity tokens",
                if to.issues_identity_tokens { "" } else { "set http.public_url, and " }
            ))),
            Prerequisite::System(_) if cause.split(", ").all(|label| to.queries.serves_label(label)) => None,
            Prerequisite::System(system) => {
                let otherwise = if to.queries.skips_missing_labels() {
                    ""
                } else {
                    ", or skip its jobs with missing_labels in `troupe queue policy`"
                };
                Some(needs(format!("add a machine with {} for {cause}{otherwise}", system.name())))
            }
            Prerequisite::GitHub(GitHubFeature::DependencyGraph) if to.is_on_github => None,
            Prerequisite::GitHub(GitHubFeature::Packages) if to.has_secret("GITHUB_TOKEN", None) => None,
            Prerequisite::GitHub(feature) => {
                let readiness = match feature {
                    GitHubFeature::RunPage | GitHubFeature::Packages | GitHubFeature::BotLogin => {
                        Readiness::Needs
                    }
                    _ => Readiness::Stays,
                };
                Some((format!("`{cause}`: {}; {}", feature.reason(), feature.remedy()), readiness))
            }
            Prerequisite::Docker | Prerequisite::Emulation | Prerequisite::ForgeToken => None,
        });
    }
    let readiness = notes.values().copied().max().unwrap_or(Readiness::Runs);
    let is_disabled = to.id.is_some_and(|id| to.queries.is_workflow_disabled(id, &workflow.path));
    let notes = notes.into_keys().chain(is_disabled.then(|| "it is disabled here".to_owned())).collect();
    WorkflowReadinessView { path: workflow.path.clone(), readiness, notes }
}
