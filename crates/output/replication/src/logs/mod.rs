//! Keeps attempt logs readable when a node fails. A second node replicates each log while it is written. When
//! the attempt ends, the log is sealed into a blob and replicated like any other blob.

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
        let pulling = pull::ActivePulls::default();
        tokio::select! {
            never = self.pull_logs(&pulling) => never,
            never = self.seal_logs(&pulling) => never,
        }
    }
}
