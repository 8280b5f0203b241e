//! Lists what has been deployed to a repository's environments.

use domain::JobId;

use crate::call::Call;
use crate::declaration::operation;
use crate::declaration::parameters::{JOB_CURSOR, LIMIT, any_text};
use crate::dto::DeploymentView;
use crate::page::{Page, PageRequest};
use crate::problem::Problem;

operation! {
    /// List the jobs of a repository that have an environment, newest first
    ListDeployments: GET "/v1/deployments/{repo}" { repo: String },
    access: Read,
    limited_tokens: true,
    tag: "repositories",
    query: {
        limit: usize = LIMIT,
        cursor: String = JOB_CURSOR,
        environment: String = any_text("Return only jobs of this environment. Ignores case.", "production"),
    },
    answer: Page<DeploymentView> { 200 => "One page of deployments." },
    errors: [NotFound],
    handler: list_deployments,
}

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
