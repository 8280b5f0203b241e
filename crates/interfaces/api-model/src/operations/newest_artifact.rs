//! Declares the operations for the newest artifact of a workflow.

use super::artifacts::NAME;

use crate::declaration::parameters::{any_text, flag, text};
use crate::declaration::{Media, Raw, any_object, operation};
use crate::dto::names::ATTEMPT_ID;

operation! {
    /// Download the newest artifact of a workflow and branch
    ///
    /// Takes it from the newest successful run that has it. Pull requests do not count, nor do runs
    /// whose statements are marked as untrusted. It also skips a commit whose push has failed.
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
}
