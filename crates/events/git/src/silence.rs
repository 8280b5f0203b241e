//! Tells a silent server from a slow transfer, and remembers its outage. Work that is tried again later then gives up
//! early, and leaves its slot to other servers.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

/// A command that takes this long is a reason to probe its server. During an outage, one command may start in this time.
const SUSPICION: Duration = Duration::from_secs(5);
/// How long a probe waits for the first byte. It doubles after each silence, so that a slow server gets through.
const FIRST_PATIENCE: Duration = Duration::from_secs(10);
const MAX_PATIENCE: Duration = Duration::from_secs(120);
const PROBE_PAUSE: Duration = Duration::from_secs(30);
/// A server is forgotten if nothing has been asked of it for this long.
const MEMORY: Duration = Duration::from_secs(600);

/// What a node knows about git servers, by host and port.
#[derive(Debug, Default)]
pub(super) struct Servers(Mutex<HashMap<String, Arc<Server>>>);

impl Servers {
    pub(super) fn get(&self, name: String) -> Arc<Server> {
        let mut all = self.0.lock();
        all.retain(|_, server| {
            Arc::strong_count(server) > 1 || server.record.lock().tried_at.elapsed() < MEMORY
        });

        let record = Record {
            tried_at: Instant::now(),
            is_silent: false,
            patience: FIRST_PATIENCE,
            probe: Weak::new(),
        };
        Arc::clone(
            all.entry(name.clone()).or_insert_with(|| Arc::new(Server { name, record: Mutex::new(record) })),
        )
    }
}

#[derive(Debug)]
pub(super) struct Server {
    name: String,
    record: Mutex<Record>,
}

#[derive(Debug)]
struct Record {
    tried_at: Instant,
    is_silent: bool,
    patience: Duration,
    /// Alive while a probe runs. Its future owns it, so a cancelled probe ends too.
    probe: Weak<()>,
}

impl Server {
    /// Runs a command, unless the server is or falls silent. `probe` returns whether it begins an answer in the given time.
    pub(super) async fn run<T, P: Future<Output = bool>>(
        &self,
        command: impl Future<Output = Result<T, crate::Error>>,
        probe: impl Fn(Duration) -> P,
    ) -> Result<T, crate::Error> {
        let began = Instant::now();
        if self.admit() {
            tokio::select! {
                ended = command => {
                    self.record_answer(began.elapsed());
                    return ended;
                }
                () = self.until_silent(probe) => {}
            }
        }
        Err(crate::Error::Silent { server: self.name.clone() })
    }

    fn admit(&self) -> bool {
        let mut record = self.record.lock();
        let is_admitted = !record.is_silent || record.tried_at.elapsed() >= SUSPICION;
        if is_admitted {
            record.tried_at = Instant::now();
        }
        is_admitted
    }

    async fn until_silent<P: Future<Output = bool>>(&self, probe: impl Fn(Duration) -> P) {
        sleep(SUSPICION).await;
        loop {
            if let Some((_running, patience)) = self.begin_probe() {
                self.record_probe(probe(patience).await);
                // Holding the probe keeps other slow commands from asking again at once.
                if !self.is_silent() {
                    sleep(PROBE_PAUSE).await;
                }
            }

            if self.is_silent() {
                return;
            }
            sleep(SUSPICION / 5).await;
        }
    }

    fn is_silent(&self) -> bool {
        self.record.lock().is_silent
    }

    /// Returns None while another probe runs.
    fn begin_probe(&self) -> Option<(Arc<()>, Duration)> {
        let mut record = self.record.lock();
        if record.probe.strong_count() > 0 {
            return None;
        }

        let running = Arc::new(());
        record.probe = Arc::downgrade(&running);
        Some((running, record.patience))
    }

    fn record_answer(&self, after: Duration) {
        let mut record = self.record.lock();
        record.is_silent = false;
        if after < FIRST_PATIENCE {
            record.patience = FIRST_PATIENCE;
        }
    }

    fn record_probe(&self, has_answered: bool) {
        let mut record = self.record.lock();
        record.is_silent = !has_answered;
        if !has_answered {
            record.patience = MAX_PATIENCE.min(record.patience * 2);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    /// Runs a command of `seconds` on a server that begins its answers after `latency` seconds.
    async fn succeeds(server: &Server, latency: u64, seconds: u64) -> bool {
        let command = sleep(Duration::from_secs(seconds)).map(Ok);
        let probe = |patience| {
            tokio::time::timeout(patience, sleep(Duration::from_secs(latency))).map(|end| end.is_ok())
        };
        server.run(command, probe).await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn long_transfer_goes_on_and_silence_is_remembered_for_its_server() {
        let servers = Servers::default();
        let server = servers.get("a".to_owned());
        assert!(succeeds(&server, 1, 500).await);

        assert!(!succeeds(&server, 500, 500).await);
        let trial = succeeds(&server, 500, 500).now_or_never();
        assert_eq!(trial, None);
        assert_eq!(succeeds(&server, 500, 500).now_or_never(), Some(false));
        assert!(succeeds(&servers.get("b".to_owned()), 1, 1).await);

        sleep(SUSPICION).await;
        assert!(succeeds(&server, 1, 1).await);
        assert!(succeeds(&server, 1, 1).await);
    }

    #[tokio::test(start_paused = true)]
    async fn overloaded_server_gets_through_at_the_second_try() {
        let server = Servers::default().get("a".to_owned());
        assert!(!succeeds(&server, 15, 60).await);
        assert!(succeeds(&server, 15, 60).await);
    }
}
