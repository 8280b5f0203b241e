//! Serves the newest artifact of a workflow and branch at a URL that never changes.

use warp::http::{HeaderName, header};

use super::artifacts;
use super::statements;
use crate::call::Call;
use crate::endpoint::{RawResponse, endpoint};
use crate::problem::Problem;
use crate::query::WantedArtifact;
use crate::response::set_header;
pub use api_model::operations::newest_artifact::ReadNewestArtifact;

endpoint!(ReadNewestArtifact => read_newest_artifact);

async fn read_newest_artifact(call: &Call<'_, ReadNewestArtifact>) -> Result<RawResponse, Problem> {
    let params = call.params();
    let wants_statement = params.provenance.is_true()?;
    let repo = call.path_repo()?;
    let workflow = call.request.path_values.get("workflow").to_owned();
    let name = params.name.text().unwrap_or_default();
    let branch = params.branch.text();
    let wanted = WantedArtifact {
        repo,
        workflow,
        git_ref: call.queries().ref_of_branch(repo, branch.as_deref())?,
        name,
    };
    let (queries, artifact) = call.runs().newest_artifact(wanted).await?;
    let RawResponse(mut response) = match params.path.text() {
        _ if wants_statement => {
            statements::statement(call, &queries, artifact.attempt, &artifact.name).await?
        }
        // No ranges: a resumed download could get the rest of a newer file.
        Some(path) => artifacts::serve_file(&queries, call.api, &artifact, &path, None).await?,
        None => artifacts::serve_zip(&queries, call.api, &artifact).await?,
    };
    response.headers_mut().remove(header::ACCEPT_RANGES);
    set_header(&mut response, header::CACHE_CONTROL, "no-store");
    set_header(&mut response, HeaderName::from_static("troupe-attempt"), &artifact.attempt.to_string());
    Ok(RawResponse(response))
}
