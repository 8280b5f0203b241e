//! Declares the operations for the statements about artifacts.

use super::artifacts::NAME;

use crate::declaration::parameters::{LIMIT, cursor};
use crate::declaration::{Media, Raw, any_object, operation};
use crate::dto::{FileOriginView, ProvenanceKeyView};
use crate::page::Page;

operation! {
    /// List the keys that verify statements about artifacts
    ListProvenanceKeys: GET "/v1/provenance/keys",
    access: Anyone,
    tag: "cluster",
    answer: Page<ProvenanceKeyView> { 200 => "All keys, newest first. The first artifact creates one." },
}

operation! {
    /// Rotate the key that signs statements about artifacts
    ///
    /// The new key signs at once. Earlier statements keep their signatures.
    RotateProvenanceKey: POST "/v1/provenance/keys",
    access: Admin,
    tag: "cluster",
    answer: ProvenanceKeyView { 200 => "The key was committed by a quorum." },
    errors: [Conflict],
}

operation! {
    /// Find the artifacts that have a file
    FindFile: GET "/v1/provenance/files/{sha256}" { sha256: String },
    access: Read,
    limited_tokens: true,
    tag: "jobs",
    query: { limit: usize = LIMIT, cursor: String = cursor("^.*:.*$", "01J9ZC3V5W6X7Y8Z9A0B1C2D3E.0/1:dist") },
    answer: Page<FileOriginView> { 200 => "Newest first, including those whose runs are past retention." },
    errors: [OutputUnavailable],
}

operation! {
    /// Get the signed statement about an artifact
    ///
    /// It is there once the job has ended, and stays when the run is removed.
    GetStatement: GET "/v1/attempts/{job}/{number}/provenance" { job: String, number: u16 },
    access: Read,
    limited_tokens: true,
    public: true,
    tag: "jobs",
    query: { name: String = NAME },
    answer: Raw as [Media::Json(any_object)] { 200 => "A DSSE envelope with an in-toto statement of SLSA provenance." },
    errors: [NotFound, Unavailable, OutputUnavailable],
}
