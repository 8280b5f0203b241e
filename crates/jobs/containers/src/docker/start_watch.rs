//! Enters the requests that lead to the start of a container into the [`StartLedger`].

use bollard::errors::Error as Bollard;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::classify_error::status;
use crate::start_ledger::{RequestEnd, RequestId, RequestKind, StartLedger};

#[derive(Debug, Default)]
pub(super) struct StartWatch {
    pub(super) ledger: Mutex<StartLedger>,
    /// Held during a trial, because its container has a fixed name.
    pub(super) trial: tokio::sync::Mutex<()>,
}

/// Ends its entry when it is dropped, also together with an abandoned request.
struct OpenRequest<'a> {
    watch: &'a StartWatch,
    id: RequestId,
    end: RequestEnd,
}

impl StartWatch {
    pub(super) fn observe<T>(
        &self,
        kind: RequestKind,
        request: impl Future<Output = Result<T, Bollard>>,
    ) -> impl Future<Output = Result<T, Bollard>> {
        // Without the box, the returned future would have twice the size of `request`.
        let request = Box::pin(request);

        async move {
            let id = self.ledger.lock().begin(kind, Instant::now());
            let mut open = OpenRequest { watch: self, id, end: RequestEnd::Abandoned };
            let answer = request.await;
            open.record(&answer);
            answer
        }
    }
}

impl OpenRequest<'_> {
    fn record<T>(&mut self, answer: &Result<T, Bollard>) {
        self.end = match answer.as_ref().map_err(status) {
            Ok(_) => RequestEnd::Succeeded,
            Err(Some(..500)) => RequestEnd::Refused,
            Err(_) => RequestEnd::Failed,
        };
    }
}

impl Drop for OpenRequest<'_> {
    fn drop(&mut self) {
        self.watch.ledger.lock().end(self.id, self.end, Instant::now());
    }
}
