//! Reads all that a move depends on: the workflow files from git, and the rest from the forge.

use std::collections::BTreeMap;
use std::time::Duration;

use domain::RepoId;
use expansion::isolation::tasks::SurveyedWorkflow;
use forge_api::Error::{RateLimited, Unavailable};
use forge_api::actions::{ActionsValues, ForgeEnvironment};
use forge_api::{ForgeApi, ForgeRepo};
use forge_sync::Server;
use git::Source;
use sha2::{Digest, Sha256};

use crate::problem::{Code, IntoProblem as _, OrProblem as _, Problem};
use crate::services::Api;

/// Clients give up after 45 seconds. The fetch goes on without them.
const FETCH_PATIENCE: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(crate) struct Facts {
    pub workflows: Vec<SurveyedWorkflow>,
    /// None if the forge refuses to list them.
    pub values: Option<ActionsValues>,
    /// None if the forge refuses to list them.
    pub environments: Option<Vec<ForgeEnvironment>>,
    /// By the environment's name. Lacks those whose values the forge refuses to list.
    pub environment_values: BTreeMap<String, ActionsValues>,
    /// By the workflow's path.
    pub last_run_numbers: Vec<(String, u64)>,
    pub warnings: Vec<String>,
}

impl Facts {
    pub(crate) async fn read(
        api: &Api,
        server: &Server,
        forge: ForgeApi<'_>,
        repo: &ForgeRepo,
    ) -> Result<Self, Problem> {
        let mut facts = Self::default();
        if let Some(commit) = forge.branch_head(repo, &repo.default_branch).await.or_problem()? {
            facts.workflows = survey(api, server, repo, commit).await?;
        }
        facts.values = facts.unless_refused(forge.actions_values(repo).await)?;
        if facts.values.as_ref().is_some_and(|values| values.lacks_organization) {
            facts.warnings.push(
                "the connection may not read the organisation's variables and secrets; copy them by hand"
                    .to_owned(),
            );
        }
        facts.environments = facts.unless_refused(forge.environments(repo).await)?;
        for name in Vec::from_iter(facts.environments.iter().flatten().map(|one| one.name.clone())) {
            let values = facts.unless_refused(forge.environment_values(repo, &name).await)?;
            facts.environment_values.extend(values.map(|values| (name, values)));
        }
        facts.warnings.extend(super::protections::warnings(forge, repo).await?);
        let paths = Vec::from_iter(facts.workflows.iter().map(|workflow| workflow.path.clone()));
        facts.last_run_numbers =
            facts.unless_refused(forge.last_run_numbers(repo, &paths).await)?.unwrap_or_default();
        Ok(facts)
    }

    /// Turns a missing permission into a warning. An outage is an error, because the next try may see more.
    pub(crate) fn unless_refused<T>(
        &mut self,
        read: Result<T, forge_api::Error>,
    ) -> Result<Option<T>, Problem> {
        match read {
            Ok(found) => Ok(Some(found)),
            Err(error @ (Unavailable(_) | RateLimited(_))) => Err(error.into_problem()),
            Err(refusal) => {
                self.warnings
                    .push(format!("{refusal}; `troupe connection check` says what the connection lacks"));
                Ok(None)
            }
        }
    }
}

async fn survey(
    api: &Api,
    server: &Server,
    repo: &ForgeRepo,
    commit: String,
) -> Result<Vec<SurveyedWorkflow>, Problem> {
    // The mirror of a repository that is not enabled is removed with the next clean-up.
    let stand_in = || {
        RepoId(
            Sha256::digest(&repo.clone_url).iter().take(15).fold(0, |id, byte| id << 8 | u128::from(*byte)),
        )
    };
    let id = api.queries(None).linked_repo(&server.name, repo.id).unwrap_or_else(stand_in);
    let source =
        Source { repo: id, url: server.clone_url(repo).await.or_problem()?, git_ref: String::new(), commit };
    let sources = api.sources.clone();
    let task = api.tasks.spawn(
        api.shutdown
            .clone()
            .run_until_cancelled_owned(async move { Box::pin(sources.survey(&source)).await }),
    );
    match tokio::time::timeout(FETCH_PATIENCE, task).await {
        Ok(Ok(Some(surveyed))) => surveyed.map_err(|error| Problem::new(Code::Conflict, error.to_string())),
        _ => Err(Problem::new(Code::Unavailable, format!("still fetching {}; try again", repo.full_name))),
    }
}
