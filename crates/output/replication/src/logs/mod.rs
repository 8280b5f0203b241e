//! Makes each attempt's log readable on any node, and keeps it readable when a node fails.
//!
//! - While the attempt runs, a second node copies its log as it grows (`pull`).
//! - When the attempt ends, the log is *sealed*: it becomes a blob, which is replicated like any other. If the
//!   attempt's runner could not do that, `seal` does it later.
//! - A reader asks the log's `holders` in turn (`read`, `lines`), and each answers from its own file (`serve`).

mod holders;
mod lines;
mod pull;
mod read;
mod seal;
mod serve;

use std::convert::Infallible;

pub use lines::Collector;
pub use serve::LogRequest;

use crate::ClusterStorage;

impl ClusterStorage {
    /// Replicates growing logs and seals finished ones, until the future is dropped.
    pub async fn maintain_logs(&self) -> Infallible {
        let active_pulls = pull::ActivePulls::default();
        tokio::select! {
            never = self.pull_logs(&active_pulls) => never,
            never = self.seal_logs(&active_pulls) => never,
        }
    }
}
