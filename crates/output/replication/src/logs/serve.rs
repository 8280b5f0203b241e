//! Serves the log files on this node, both originals and replicas.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use domain::{AttemptId, NodeId, Timestamp};
use futures::{StreamExt, TryStreamExt, future, stream};
use storage::blobs::ByteStream;
use storage::logs::{LogStore, Selection};

use crate::ClusterStorage;
use crate::bulk::BulkRequest;

/// How often to check for a followed log that the attempt has not started writing yet.
const LOG_START_POLL: Duration = Duration::from_millis(20);

/// A request for a log that has not been sealed into a blob yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogRequest {
    pub(super) attempt: AttemptId,
    pub(super) selection: Selection,
    pub(super) mode: Mode,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// Returns the frames written so far.
    Present,
    /// Streams frames until the attempt ends.
    Follow,
    /// Returns the offset at which the last N lines begin, as a little-endian `u64`.
    Tail(u64),
    /// Returns the log's encoded outline (its table of contents).
    Outline,
}

impl LogRequest {
    /// Returns the request's URL path.
    pub(crate) fn path(&self) -> String {
        let AttemptId { job, number } = self.attempt;
        let Selection { from, step, since } = self.selection;
        let mode = match self.mode {
            Mode::Present => "0".to_owned(),
            Mode::Follow => "1".to_owned(),
            Mode::Tail(lines) => format!("tail-{lines}"),
            Mode::Outline => "outline".to_owned(),
        };
        let step = step.map_or_else(|| "all".to_owned(), |step| step.to_string());
        let filter = if self.selection.has_gaps() { format!("/{step}/{}", since.0) } else { String::new() };
        format!("/logs/{job}/{number}/{from}/{mode}{filter}")
    }

    pub(crate) fn parse(parts: &[&str]) -> Option<Self> {
        let ["logs", job, number, from, mode, filter @ ..] = parts else { return None };
        let mode = match *mode {
            "0" => Mode::Present,
            "1" => Mode::Follow,
            "outline" => Mode::Outline,
            other => Mode::Tail(other.strip_prefix("tail-")?.parse().ok()?),
        };
        let (step, since) = match filter {
            [] => (None, 0),
            ["all", since] => (None, since.parse().ok()?),
            [step, since] => (Some(step.parse().ok()?), since.parse().ok()?),
            _ => return None,
        };
        let attempt = AttemptId { job: job.parse().ok()?, number: number.parse().ok()? };
        Some(Self {
            attempt,
            selection: Selection { from: from.parse().ok()?, step, since: Timestamp(since) },
            mode,
        })
    }
}

impl ClusterStorage {
    /// Requests a log from any node, including this one. The response may contain frames that were not
    /// selected.
    pub(super) async fn request_log(&self, node: NodeId, request: LogRequest) -> io::Result<ByteStream> {
        if node == self.parts.node {
            return self.serve_log(request).await;
        }
        Ok(self.ask(node, BulkRequest::Log(request)).await?)
    }

    pub(crate) async fn serve_log(&self, request: LogRequest) -> io::Result<ByteStream> {
        let pieces = match self.serve_file(&self.parts.logs, request).await {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            Err(_) if request.mode == Mode::Follow && self.runs_here(request.attempt)() => {
                self.serve_when_started(request)
            }
            Err(_) => self.serve_file(&self.parts.log_copies, request).await?,
            Ok(pieces) => pieces,
        };
        Ok(pieces.try_filter(|piece| future::ready(!piece.is_empty())).boxed())
    }

    async fn serve_file(&self, store: &LogStore, request: LogRequest) -> io::Result<ByteStream> {
        let LogRequest { attempt, selection, mode } = request;
        match mode {
            Mode::Present => store.frames(attempt, selection).await,
            Mode::Follow => store.follow(attempt, selection, self.runs_here(attempt)).await,
            Mode::Tail(lines) => store.tail(attempt, selection, lines).await.map(encoded_offset),
            Mode::Outline => store.outline(attempt).await?.encode().map(single_chunk),
        }
    }

    /// Waits for the attempt to start its log, then serves it. Waiting here saves the reader a new connection
    /// for each retry.
    fn serve_when_started(&self, request: LogRequest) -> ByteStream {
        let storage = self.clone();
        let runs_here = self.runs_here(request.attempt);
        let begun = async move {
            while runs_here() && !storage.parts.logs.is_growing(request.attempt) {
                tokio::time::sleep(LOG_START_POLL).await;
            }
            match storage.serve_file(&storage.parts.logs, request).await {
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(stream::empty().boxed()),
                served => served,
            }
        };
        stream::once(begun).try_flatten().boxed()
    }

    /// Returns a closure that tells whether the attempt is still unfinished on this node. If it is, the log
    /// may grow even while it has no writer.
    fn runs_here(&self, attempt: AttemptId) -> impl Fn() -> bool + Send + Sync + use<> {
        let replica = Arc::clone(&self.parts.replica);
        let node = self.parts.node;
        move || {
            replica
                .state()
                .attempts
                .get(&attempt)
                .is_some_and(|one| one.node == node && one.outcome.is_none())
        }
    }
}

/// Encodes the response to a [`Mode::Tail`] request.
pub(super) fn encoded_offset(offset: u64) -> ByteStream {
    single_chunk(offset.to_le_bytes().into())
}

pub(super) fn single_chunk(answer: Vec<u8>) -> ByteStream {
    stream::iter([Ok(Bytes::from(answer))]).boxed()
}

#[cfg(test)]
mod tests {
    use domain::{JobId, RunId};

    use super::*;

    #[test]
    fn requests_round_trip_and_plain_ones_keep_the_path_of_the_first_release() {
        let attempt = AttemptId { job: JobId { run: RunId(7), index: 1 }, number: 2 };
        let plain = LogRequest { attempt, selection: Selection::from_offset(5), mode: Mode::Follow };
        assert_eq!(plain.path(), format!("/logs/{}/2/5/1", attempt.job));
        let parse = |path: &str| LogRequest::parse(&path.split('/').skip(1).collect::<Vec<_>>());
        for mode in [Mode::Present, Mode::Follow, Mode::Tail(3), Mode::Outline] {
            for (step, since) in [(None, 0), (Some(0), 0), (None, 9), (Some(4), 9)] {
                let request = LogRequest {
                    attempt,
                    selection: Selection { from: 5, step, since: Timestamp(since) },
                    mode,
                };
                assert_eq!(parse(&request.path()), Some(request));
                assert_eq!(parse(&format!("{}/x", request.path())), None);
            }
        }
    }
}
