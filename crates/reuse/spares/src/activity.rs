//! Tells when a node has time to prepare.

use std::time::Duration;

use tokio::sync::watch;

/// Jobs that follow each other closely count as one stretch of work. Preparing between them would only slow them.
const QUIET_TIME: Duration = Duration::from_millis(200);

/// Counts the attempts that run on this node.
#[derive(Debug, Default)]
pub struct Activity(watch::Sender<usize>);

pub struct ActiveAttempt<'a>(&'a Activity);

impl Drop for ActiveAttempt<'_> {
    fn drop(&mut self) {
        self.0.0.send_modify(|count| *count -= 1);
    }
}

impl Activity {
    pub fn begin(&self) -> ActiveAttempt<'_> {
        self.0.send_modify(|count| *count += 1);
        ActiveAttempt(self)
    }

    /// Waits until no attempt has started or ended for a moment.
    pub async fn quiet(&self) {
        let mut count = self.0.subscribe();
        while tokio::time::timeout(QUIET_TIME, count.changed()).await.is_ok() {}
    }

    /// Waits until no attempt has run for a moment.
    pub async fn idle(&self) {
        let mut count = self.0.subscribe();
        loop {
            // This cannot fail, because `self` holds the sender.
            drop(count.wait_for(|count| *count == 0).await);
            if tokio::time::timeout(QUIET_TIME, count.changed()).await.is_err() {
                return;
            }
        }
    }
}
