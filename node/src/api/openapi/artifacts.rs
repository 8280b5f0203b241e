//! API operations on artifacts.

use domain::Right;

use super::jobs::TAG;
use super::operation::{Access, Media, Operation, Parameter, Success, Values, of};
use super::parameters::cursor;
use crate::api::artifacts;
use crate::api::dto::{ArtifactView, RunArtifactView};
use crate::api::page::Page;
use crate::api::problem::Code;

const NAME: Parameter = Parameter {
    name: "name",
    about: "Artifact name given to `actions/upload-artifact`. Omit it for files of `x-troupe.artifacts`.",
    values: Values::Text { pattern: "^.*$", example: "build" },
};
const ATTACHMENT: Parameter = Parameter {
    name: "Content-Disposition",
    about: "Always `attachment`.",
    values: Values::Name(&["attachment"]),
};
const SANDBOX: Parameter = Parameter {
    name: "Content-Security-Policy",
    about: "Always `sandbox`.",
    values: Values::Name(&["sandbox"]),
};
const ETAG: Parameter = Parameter {
    name: "ETag",
    about: "SHA-256 digest of the whole file, in quotes.",
    values: Values::Text { pattern: "^.*$", example: "\"2d711642\"" },
};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation::get(
        "/v1/runs/{run}/artifacts",
        Access::Token(Right::Read, |api, _, request| Box::pin(artifacts::of_run(api, request))),
    )
    .named(TAG, "listRunArtifacts", "List the artifacts of a run")
    .answers(&[Success {
        status: 200,
        about: "Those of each job's last attempt, and of each name the last upload; `next` is null.",
        media: &[Media::Json(of::<Page<RunArtifactView>>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound, Code::Unavailable]),
    Operation::get(
        "/v1/attempts/{job}/{number}/artifacts",
        Access::Token(Right::Read, |api, _, request| Box::pin(artifacts::files(api, request))),
    )
    .named(TAG, "listArtifacts", "List the files that an attempt kept")
    .query(&[
        Parameter { about: "List only the files of the artifact with this name.", ..NAME },
        cursor("^.*/.*$", "build/report.txt"),
    ])
    .answers(&[Success {
        status: 200,
        about: "Up to 2,000 files.",
        media: &[Media::Json(of::<Page<ArtifactView>>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound, Code::OutputUnavailable]),
    Operation::get(
        "/v1/attempts/{job}/{number}/artifacts.zip",
        Access::Token(Right::Read, |api, _, request| Box::pin(artifacts::zip(api, request))),
    )
    .named(TAG, "readArtifactZip", "Download an artifact as one zip")
    .query(&[NAME])
    .answers(&[Success {
        status: 200,
        about: "The files with their modes, not compressed, in the order of their list.",
        media: &[Media::Zip],
        headers: &[
            Parameter {
                about: "An attachment that is named after the artifact.",
                values: Values::Text { pattern: "^attachment; ", example: "attachment; filename=\"a.zip\"" },
                ..ATTACHMENT
            },
            SANDBOX,
        ],
    }])
    .fails(&[Code::NotFound, Code::OutputUnavailable]),
    Operation::get(
        "/v1/attempts/{job}/{number}/artifacts/{path}",
        Access::Token(Right::Read, |api, _, request| Box::pin(artifacts::file(api, request))),
    )
    .named(TAG, "readArtifact", "Download a file that an attempt kept, from whichever node has it")
    .query(&[NAME])
    .headers(&[
        Parameter {
            name: "Range",
            about: "One range of bytes. With anything else, the answer is the whole file.",
            values: Values::Text { pattern: "^.*$", example: "bytes=0-1023" },
        },
        Parameter { name: "If-Range", about: "Use `Range` only if the file has this `ETag`.", ..ETAG },
    ])
    .answers(&[
        Success {
            status: 200,
            about: "The file, always as an attachment, so that a browser never renders what a job wrote.",
            media: &[Media::Bytes],
            headers: &[ATTACHMENT, SANDBOX, ETAG],
        },
        Success {
            status: 206,
            about: "The requested range of the file.",
            media: &[Media::Bytes],
            headers: &[
                ATTACHMENT,
                SANDBOX,
                ETAG,
                Parameter {
                    name: "Content-Range",
                    about: "First and last byte, and the size of the file.",
                    values: Values::Text { pattern: "^bytes ", example: "bytes 0-1023/4096" },
                },
            ],
        },
    ])
    .fails(&[Code::NotFound, Code::RangeNotSatisfiable, Code::OutputUnavailable]),
];
