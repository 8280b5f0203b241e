//! Lists what has been deployed to a repository's environments.

use domain::JobId;

use crate::call::Call;
use crate::dto::DeploymentView;
use crate::endpoint::endpoint;
use crate::page::{Page, PageRequest};
use crate::problem::Problem;
pub use api_model::operations::deployments::ListDeployments;

endpoint!(ListDeployments => list_deployments);

async fn list_deployments(call: &Call<'_, ListDeployments>) -> Result<Page<DeploymentView>, Problem> {
    let page = PageRequest::<JobId>::from_request(call.request)?;
    let repo = call.path_repo()?;
    let environment = call.request.param::<String>("environment")?;
    call.runs().deployment_page(repo, environment, page).await
}
