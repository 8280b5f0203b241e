//! Turns finished runs into OpenTelemetry traces, and sends them by OTLP over HTTP (docs/adr/0059).
//!
//! A [`Backlog`] holds the ids of the runs that wait. A [`Batch`] is built from them and the replicated state, and a
//! [`Collector`] takes it. The node decides when.

mod attributes;
mod backlog;
mod batch;
mod collector;
mod ids;
mod resource;
mod settings;
mod spans;
#[cfg(test)]
mod tests;

pub use backlog::{Backlog, PendingRun};
pub use batch::Batch;
pub use collector::{Collector, Receipt, SendError};
pub use resource::Origin;
pub use settings::{Options, Settings, SettingsError};
