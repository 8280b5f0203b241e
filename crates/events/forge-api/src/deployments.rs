//! Reports a job that deploys to the forges that keep a history of deployments.

use forge::Forge;
use forge::status::State;

use crate::forges::platform;
use crate::{Deployment, FailedCall, ForgeApi};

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
