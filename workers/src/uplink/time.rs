//! Keeps a worker's cluster clock set to its peer's (docs/adr/0053).

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use clock::{ClusterClock, Reading, TOLERANCE_MILLIS};
use tokio::time::{Instant, timeout};

use super::{LinkStatus, Uplink};
use crate::requests;

const INTERVAL: Duration = Duration::from_secs(10);

impl Uplink {
    #[must_use]
    pub fn clock(&self) -> Arc<ClusterClock> {
        Arc::clone(&self.clock)
    }

    /// Compares the clocks after each new link, and then at intervals.
    pub(super) async fn keep_time(&self) -> Infallible {
        let mut status = self.status();
        loop {
            let is_linked = matches!(*status.borrow_and_update(), LinkStatus::Linked(_));
            if is_linked {
                let reported = self.take_time_of_peer().await;
                if self.clock.error_millis().abs_diff(reported) > TOLERANCE_MILLIS / 2 {
                    self.take_time_of_peer().await;
                }
            }
            drop(timeout(INTERVAL, status.changed()).await);
        }
    }

    /// Returns the error of this machine's clock that the peer was told.
    async fn take_time_of_peer(&self) -> i64 {
        let clock_error_millis = self.clock.error_millis();
        let asked = Instant::now();
        let answer = self.call(requests::Time { clock_error_millis }).await;
        if let Some(reading) = answer.ok().flatten().and_then(|time| Reading::from_answer(time, asked)) {
            self.clock.set(reading);
        }
        clock_error_millis
    }
}
