//! The protocol between the node and the first process of a container: see [`wire`] and [`permit`]. Also
//! recognises errors that are the machine's fault: [`disk`].
//!
//! Must not depend on Docker, the node or any crate except std, because the binary is compiled by plain
//! rustc.

pub mod disk;
pub mod permit;
pub mod wire;
