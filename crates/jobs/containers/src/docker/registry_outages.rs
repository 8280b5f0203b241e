//! Remembers which registries are silent, so that their pulls hold one slot of the node and not all.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use common::tasks::{Task, TaskBoard};
use parking_lot::Mutex;

use super::classify_error::is_outage;
use super::options::DockerOptions;
use super::registries::split;
use crate::Error;

/// A request that fails faster is cheap enough for every job to repeat.
const LONG_WAIT: Duration = Duration::from_secs(5);
/// For how long after a long wait in vain a registry counts as silent.
const MEMORY: Duration = Duration::from_secs(120);

#[derive(Debug)]
pub(super) struct RegistryOutages {
    by_host: Mutex<HashMap<String, Outage>>,
    long_wait: Duration,
    tasks: TaskBoard,
}

#[derive(Debug, Clone)]
struct Outage {
    noticed_at: Instant,
    /// Held by the one pull that tries the registry.
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl RegistryOutages {
    pub(super) fn new(options: &DockerOptions) -> Self {
        let long_wait = LONG_WAIT.min(options.pull_stall);
        Self { by_host: Mutex::default(), long_wait, tasks: options.tasks.clone() }
    }

    pub(super) fn is_silent(&self, image: &str) -> bool {
        self.outage(image).is_some()
    }

    fn outage(&self, image: &str) -> Option<Outage> {
        let mut all = self.by_host.lock();
        all.retain(|_, outage| outage.noticed_at.elapsed() < MEMORY || outage.turn.try_lock().is_err());
        all.get(split(image).0).cloned()
    }

    /// Runs a pull. Of a silent registry, runs only one at a time, and none for a job that can do without.
    pub(super) async fn take_turn(
        &self,
        image: &str,
        has_copy: bool,
        pull: impl Future<Output = Result<(), Error>>,
    ) -> Result<(), Error> {
        let pull = Box::pin(pull);
        let Some(outage) = self.outage(image) else { return pull.await };

        let turn = match has_copy {
            true => None,
            false => tokio::time::timeout(self.long_wait, outage.turn.lock()).await.ok(),
        };
        // The pull that has the turn may have got an answer meanwhile.
        if turn.is_some() || !self.is_silent(image) {
            return pull.await;
        }

        // A timeout counts as temporary, so the job still outlasts a short outage.
        let why = "timeout: the registry has just left another pull without an answer".to_owned();
        Err(Error::ImageMissing { image: image.to_owned(), why })
    }

    pub(super) fn record_answer(&self, image: &str) {
        let host = split(image).0;
        self.by_host.lock().remove(host);
        self.tasks.record_success(Task::Registries, host);
    }

    /// `silence` is the time before the error in which the pull made no progress.
    pub(super) fn record_error(&self, image: &str, error: &Error, silence: Duration) {
        let Error::ImageMissing { why, .. } = error else { return };
        if !is_outage(why) {
            return self.record_answer(image);
        }
        if silence < self.long_wait {
            return;
        }

        let host = split(image).0;
        let noticed_at = Instant::now();
        let mut all = self.by_host.lock();
        let turn = all.get(host).map(|outage| Arc::clone(&outage.turn)).unwrap_or_default();
        all.insert(host.to_owned(), Outage { noticed_at, turn });
        // The engine's text may name a private repository's image.
        self.tasks.record_failure(Task::Registries, host, "the registry does not answer");
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn silent_registry_gets_one_pull_at_a_time_until_it_answers() {
        let options = DockerOptions { pull_stall: Duration::from_millis(10), ..DockerOptions::default() };
        let outages = RegistryOutages::new(&options);
        let pulls = async |image, has_copy| outages.take_turn(image, has_copy, ready(Ok(()))).await.is_ok();
        let stalled = Error::ImageMissing { image: String::new(), why: "pull stalled".to_owned() };
        outages.record_error("far.example/a", &stalled, Duration::ZERO);
        assert!(pulls("far.example/b", true).await, "a quick failure is no outage");

        outages.record_error("far.example/a", &stalled, LONG_WAIT);
        assert!(!pulls("far.example/b", true).await && pulls("far.example/b", false).await);
        assert!(format!("{:?}", options.tasks.statuses()).contains("far.example"));

        let mut first = Box::pin(outages.take_turn("far.example/a", false, pending()));
        assert!((&mut first).now_or_never().is_none());
        assert!(!pulls("far.example/b", false).await && pulls("near.example/b", true).await);

        outages.record_answer("far.example/a");
        assert!(pulls("far.example/b", true).await && pulls("far.example/b", false).await);
    }
}
