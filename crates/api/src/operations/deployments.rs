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
    // The cursor's own deployment is among those found.
    let old = history::RunQuery::Deployments {
        repo,
        environment: environment.as_deref().map(str::to_lowercase),
        end: page.cursor,
        limit: page.limit + 2,
    };
    call.queries()
        .reload_with(call.api, vec![old])
        .await?
        .scan(move |queries| queries.deployment_page(repo, environment.as_deref(), &page))
        .await
}
