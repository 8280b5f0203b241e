//! Declares the operations for artifacts.

use crate::declaration::parameters::{Parameter, any_text, cursor, one_of, text};
use crate::declaration::{Media, Raw, operation};
use crate::dto::{ArtifactView, RunArtifactView};
use crate::page::Page;

pub(super) const NAME: Parameter = any_text(
    "Artifact name given to `actions/upload-artifact`. Omit it for files of `x-troupe.artifacts`.",
    "build",
);
const ATTACHMENT: Parameter = one_of("Always `attachment`.", &["attachment"]).named("Content-Disposition");
const SANDBOX: Parameter = one_of("Always `sandbox`.", &["sandbox"]).named("Content-Security-Policy");
pub const ETAG: Parameter =
    any_text("SHA-256 digest of the whole file, in quotes.", "\"2d711642\"").named("ETag");

operation! {
    /// List the artifacts of a run
    ListRunArtifacts: GET "/v1/runs/{run}/artifacts" { run: String },
    access: Read,
    limited_tokens: true,
    public: true,
    tag: "jobs",
    answer: Page<RunArtifactView> {
        200 => "Those of each job's last attempt, and of each name the last upload; `next` is null.",
    },
    errors: [NotFound, Unavailable],
}

operation! {
    /// List the files that an attempt kept
    ListArtifacts: GET "/v1/attempts/{job}/{number}/artifacts" { job: String, number: u16 },
    access: Read,
    limited_tokens: true,
    public: true,
    tag: "jobs",
    query: {
        name: String = Parameter { description: "List only the files of the artifact with this name.", ..NAME },
        cursor: String = cursor("^.*/.*$", "build/report.txt"),
    },
    answer: Page<ArtifactView> { 200 => "Up to 2,000 files." },
    errors: [NotFound, OutputUnavailable],
}

operation! {
    /// Download an artifact as one zip
    ReadArtifactZip: GET "/v1/attempts/{job}/{number}/artifacts.zip" { job: String, number: u16 },
    access: Read,
    limited_tokens: true,
    public: true,
    tag: "jobs",
    query: { name: String = NAME },
    answer: Raw as [Media::Zip] {
        200 => "The files with their modes, not compressed, in the order of their list." with [
            text(
                "An attachment that is named after the artifact.",
                "^attachment; ",
                "attachment; filename=\"a.zip\"",
            ).named("Content-Disposition"),
            SANDBOX,
        ],
    },
    errors: [NotFound, OutputUnavailable],
}

operation! {
    /// Download a file that an attempt kept, from whichever node has it
    ReadArtifact: GET "/v1/attempts/{job}/{number}/artifacts/{path}" { job: String, number: u16, path: String },
    access: Read,
    limited_tokens: true,
    public: true,
    tag: "jobs",
    query: { name: String = NAME },
    headers: [
        any_text(
            "One range of bytes. With anything else, the answer is the whole file.",
            "bytes=0-1023",
        ).named("Range"),
        Parameter { name: "If-Range", description: "Use `Range` only if the file has this `ETag`.", ..ETAG },
    ],
    answer: Raw as [Media::Bytes] {
        200 => "The file, always as an attachment, so that a browser never renders what a job wrote." with [ATTACHMENT, SANDBOX, ETAG],
        206 => "The requested range of the file." with [
            ATTACHMENT,
            SANDBOX,
            ETAG,
            text(
                "First and last byte, and the size of the file.",
                "^bytes ",
                "bytes 0-1023/4096",
            ).named("Content-Range"),
        ],
    },
    errors: [NotFound, RangeNotSatisfiable, OutputUnavailable],
}
