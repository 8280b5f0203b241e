//! The formats in which artifacts and their signed statements leave a cluster. Nodes write them, and the command
//! line reads them.

pub mod envelope;
mod splitter;
pub mod statement;
pub mod zip;

pub use splitter::StreamSplitter;
