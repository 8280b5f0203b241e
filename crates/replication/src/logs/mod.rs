//! Keeps the logs of attempts readable when a node fails. A second node copies each log while it grows. After
//! the attempt, the log is sealed into a blob, which gets its copies like any other.

mod holders;
mod pull;
mod read;
mod seal;
mod serve;

use std::convert::Infallible;

pub use serve::LogRequest;

use crate::ClusterStorage;

impl ClusterStorage {
    /// Does the background work for logs until the future is dropped.
    pub async fn maintain_logs(&self) -> Infallible {
        let pulling = pull::ActivePulls::default();
        tokio::select! {
            never = self.pull_logs(&pulling) => never,
            never = self.seal_logs(&pulling) => never,
        }
    }
}
