//! The protocol between the node and the first process of a container: see [`wire`], [`permit`], [`shell`],
//! [`trace`], [`usage`] and [`docker_wire`]. Also recognises errors that are the machine's fault: [`disk`], and labels
//! sockets: [`selinux`].

pub mod disk;
pub mod docker_wire;
pub mod permit;
pub mod selinux;
pub mod shell;
pub mod trace;
pub mod usage;
pub mod wire;
