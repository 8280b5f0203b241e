//! Says where artifacts come from: signed statements, the index that finds them by a file's digest, and the
//! comparison of artifacts (docs/adr/0046, docs/adr/0047).

pub mod compaction;
pub mod describe;
pub mod differences;
pub mod envelope;
pub mod files;
pub mod index;
mod members;
mod segment;
pub mod signer;
pub mod statement;

pub use segment::{IndexEntry, Summary, artifact_key};
