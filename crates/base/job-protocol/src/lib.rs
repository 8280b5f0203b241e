//! The protocol between the node and the first process of a container: see [`wire`], [`permit`], [`shell`],
//! [`stopping`], [`trace`], [`usage`] and [`docker_wire`]. The same program is the agent on other machines, which a node reaches over a
//! [`link`], with the [`message`]s of [`agent_wire`]. Also recognises errors that are the machine's fault: [`disk`], and
//! labels sockets: [`selinux`].

pub mod agent_wire;
pub mod disk;
pub mod docker_wire;
pub mod host_report;
pub mod link;
pub mod message;
pub mod packet_wire;
pub mod permit;
pub mod resolver_logs;
pub mod selinux;
pub mod shell;
pub mod stopping;
#[cfg(unix)]
pub mod tar;
#[cfg(unix)]
pub mod trace;
pub mod usage;
pub mod wire;
pub mod work_wire;
