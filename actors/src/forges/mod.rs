//! The leader's children that talk to forges and git servers.
//!
//! [`outbox`] sends commit statuses and deployments, and with the same code notifications. The others fetch
//! what no webhook has brought.

pub(crate) mod connection_watchers;
pub(crate) mod missed_webhooks;
pub(crate) mod outbox;
pub(crate) mod polling;
