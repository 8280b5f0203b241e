//! Reports a job that deploys to the forges that keep a history of deployments.

use forge::Forge;
use forge::status::State;

use crate::platform::platform;
use crate::{FailedCall, ForgeApi};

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
#[must_use]
pub fn takes_deployment(forge: Forge, state: State) -> bool {
    platform(forge).is_some_and(|platform| platform.takes_deployment(state))
}

impl ForgeApi<'_> {
    /// Sends a deployment once. The caller checks first that the forge [takes it](takes_deployment).
    pub async fn send_deployment(&self, deployment: &Deployment) -> Result<(), FailedCall> {
        let purpose = format!("report a deployment to {}", deployment.environment);
        let path = format!("{}/deployments", self.repo_path(&deployment.repository)?);
        self.platform()?.send_deployment(self, &purpose, &path, deployment).await
    }
}
