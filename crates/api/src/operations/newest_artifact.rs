//! Serves the newest artifact of a workflow and branch at a URL that never changes.

use warp::http::{HeaderName, header};

use super::artifacts::{self, NAME};
use super::statements;
use crate::call::Call;
use crate::declaration::parameters::{any_text, flag, text};
use crate::declaration::{Media, Raw, any_object, operation};
use crate::dto::names::ATTEMPT_ID;
use crate::problem::Problem;
use crate::query::WantedArtifact;
use crate::response::set_header;

operation! {
    /// Download the newest artifact of a workflow and branch
    ///
    /// Takes it from the newest successful run that has it. Pull requests do not count, nor do runs
    /// whose statements are marked as untrusted.
    ReadNewestArtifact: GET "/v1/latest/{repo}/{workflow}" { repo: String, workflow: String },
    access: Read,
    limited_tokens: true,
    public: true,
    tag: "jobs",
    query: {
        name: String = NAME,
        branch: String = any_text("Name of the branch, or a full ref. Default: the default branch.", "main"),
        path: String = any_text("Download only this file, instead of a zip.", "bin/app"),
        provenance: bool = flag("True to get the artifact's signed statement instead."),
    },
    answer: Raw as [Media::Zip, Media::Bytes, Media::Json(any_object)] {
        200 => "The zip, the file or the statement." with [
            text("The attempt that has built it.", ATTEMPT_ID, "01J9ZC3V5W6X7Y8Z9A0B1C2D3E.0/1").named("Troupe-Attempt"),
        ],
    },
    errors: [NotFound, Unavailable, OutputUnavailable],
    handler: read_newest_artifact,
}

async fn read_newest_artifact(call: &Call<'_, ReadNewestArtifact>) -> Result<Raw, Problem> {
    let wants_statement = call.request.param("provenance")?.unwrap_or(false);
    let (repo, workflow) = (call.path_repo()?, call.request.path_values.get("workflow").to_owned());
    let (name, branch) =
        (call.request.param::<String>("name")?.unwrap_or_default(), call.request.param::<String>("branch")?);
    let wanted = WantedArtifact {
        repo,
        workflow,
        git_ref: call.queries().ref_of_branch(repo, branch.as_deref())?,
        name,
    };
    let (queries, artifact) = call.queries().newest_artifact(call.api, wanted).await?;
    let Raw(mut response) = match call.request.param::<String>("path")? {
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
    Ok(Raw(response))
}
