//! Runs blocking work in the caller's tracing span, so that its log lines carry the id of the attempt or delivery.

use std::io;

use tokio::task::JoinHandle;
use tracing::Span;

pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    spawn_boxed(Box::new(work))
}

/// Takes a box, so that tokio's task is compiled once for each type of result, and not for each caller.
fn spawn_boxed<T: Send + 'static>(work: Box<dyn FnOnce() -> T + Send>) -> JoinHandle<T> {
    let span = Span::current();
    tokio::task::spawn_blocking(move || span.in_scope(work))
}

/// Runs blocking I/O and waits for it. A panic becomes an error.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    spawn_blocking(work).await?
}
