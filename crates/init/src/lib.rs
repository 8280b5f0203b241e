//! The protocol between the node and the first process of a container: see [`wire`], [`permit`] and [`trace`]. Also
//! recognises errors that are the machine's fault: [`disk`].

pub mod disk;
pub mod permit;
pub mod trace;
pub mod wire;
