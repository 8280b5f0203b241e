//! Reports a job that deploys to the forges that keep a history of deployments.

use forge::Forge;
use forge::status::State;

use crate::{FailedCall, ForgeApi, github, gitlab};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Deployment {
    /// The repository's name on the forge.
    pub repository: String,
    pub environment: String,
    /// The full name of the ref.
    pub git_ref: String,
    pub commit: String,
    /// The id of the job, which tells this deployment from others of the same commit.
    pub job: String,
    pub state: State,
    pub log_url: String,
    pub environment_url: Option<String>,
}

/// Returns whether the forge is to hear of a deployment in this state.
///
/// GitLab hears only of the end. Its deployments have no field by which a new leader could find a running one again.
#[must_use]
pub fn takes_deployment(forge: Forge, state: State) -> bool {
    forge == Forge::GitHub || forge == Forge::GitLab && state != State::Running
}

impl ForgeApi<'_> {
    /// Sends a deployment once. Sends nothing unless the forge [takes it](takes_deployment).
    pub async fn send_deployment(&self, deployment: &Deployment) -> Result<(), FailedCall> {
        if !takes_deployment(self.forge, deployment.state) {
            return Ok(());
        }
        let purpose = format!("report a deployment to {}", deployment.environment);
        let path = format!("{}/deployments", self.repo_path(&deployment.repository)?);
        if self.forge == Forge::GitHub {
            github::deployments::send(self, &purpose, &path, deployment).await
        } else {
            gitlab::deployments::send(self, &purpose, &path, deployment).await
        }
    }
}
