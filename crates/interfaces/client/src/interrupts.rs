//! Counts stop signals. Commands shut down gracefully on the first signal and immediately on the second.

use futures::StreamExt as _;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::system;

/// Counts Ctrl-C and the other [`system::stop_signals`] since it was created.
#[derive(Debug)]
pub struct Interrupts {
    count: watch::Receiver<u32>,
    _listener: JoinSet<()>,
}

impl Interrupts {
    pub fn listen() -> std::io::Result<Self> {
        let (sender, count) = watch::channel(0);
        let mut listener = JoinSet::new();
        for mut signals in system::stop_signals()? {
            let sender = sender.clone();
            listener.spawn(async move {
                while signals.next().await.is_some() {
                    sender.send_modify(|count| *count += 1);
                }
            });
        }
        Ok(Self { count, _listener: listener })
    }

    #[must_use]
    pub fn count(&self) -> u32 {
        *self.count.borrow()
    }

    /// Waits until at least `number` interrupts have been received in total.
    pub async fn wait_for(&self, number: u32) {
        if self.count.clone().wait_for(|count| *count >= number).await.is_err() {
            // The listener has stopped, so no more interrupts will arrive.
            std::future::pending::<()>().await;
        }
    }
}
