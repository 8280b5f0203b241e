//! Connects sessions with the network of the engine's machine.

mod capture;
mod channel;
mod connection;
mod error;
mod helper;
mod interfaces;
mod iptables;
mod listeners;
mod name_server;
mod proxy;
mod rule_order;

pub(crate) use connection::Connection;
pub use connection::trial_script;
pub use error::GuardError;
pub use helper::HelperSocket;
