//! Says where artifacts come from: signed statements, the index that finds them by a file's digest, and the
//! comparison of artifacts (docs/adr/0046, docs/adr/0047).

pub mod compaction;
pub mod describe;
mod erasure;
pub mod files;
pub mod index;
mod segment;
pub mod signer;

pub use artifact_formats::{envelope, statement};
pub use segment::{IndexEntry, Summary, artifact_key};
