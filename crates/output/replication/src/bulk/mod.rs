//! Transfers logs and artifacts between nodes over HTTP/2. They use their own links, so they have flow
//! control and never delay a heartbeat. Only members can connect; the link's certificate is the only
//! authorization.

mod client;
mod server;
mod worker_links;

use domain::{AttemptId, Blob, NodeId, ShellId};
use futures::future::BoxFuture;
use http::Method;
use storage::blobs::ByteStream;

use crate::logs::LogRequest;
pub use client::{Client, FetchError, fetch_once};
pub use server::serve;
pub use worker_links::WorkerLinks;

/// The response body of a [`BulkRequest::Copy`] once the copy is on disk. Any other body is an error message.
pub(crate) const COPIED: &str = "copied";

/// Begins the path of a request for a worker, before its id.
const WORKER_PATH: &str = "/workers/";

/// Serves this node's logs and blobs to other nodes.
pub trait BulkService: Send + Sync + 'static {
    fn serve(&self, wanted: BulkRequest) -> BoxFuture<'_, Result<ByteStream, FetchError>>;

    /// Passes a request on to a worker that is linked to this node.
    fn ask_worker(&self, _: NodeId, _: BulkRequest) -> BoxFuture<'_, Result<ByteStream, FetchError>> {
        Box::pin(std::future::ready(Err(FetchError::NotFound)))
    }
}

/// Fetches logs and blobs from other nodes.
pub trait Peers: Send + Sync + 'static {
    /// Streams data from a node. If the node fails during the transfer, the stream ends with an error.
    fn fetch(&self, node: NodeId, wanted: BulkRequest) -> BoxFuture<'_, Result<ByteStream, FetchError>>;
}

/// A request to another node's log and blob storage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BulkRequest {
    /// Reads a log that has not been sealed into a blob yet.
    Log(LogRequest),
    Range {
        blob: Blob,
        start: u64,
        end: u64,
    },
    /// Asks the receiver to fetch a blob from the node `from` and keep a copy.
    Copy {
        blob: Blob,
        from: NodeId,
    },
    /// Like `Copy`, for a copy that `from` wants to be rid of. The receiver needs room to spare.
    Move {
        blob: Blob,
        from: NodeId,
    },
    /// Opens a shell that the replicated state allows, and reads its output. The shell ends with the response.
    Shell {
        attempt: AttemptId,
        id: ShellId,
    },
}

impl BulkRequest {
    fn method(&self) -> Method {
        if matches!(self, Self::Copy { .. } | Self::Move { .. } | Self::Shell { .. }) {
            Method::POST
        } else {
            Method::GET
        }
    }

    fn path(&self) -> String {
        let named = |blob: &Blob| format!("{}/{}", hex::encode(blob.digest), blob.size);
        match self {
            Self::Log(request) => request.path(),
            Self::Range { blob, start, end } => format!("/blobs/{}/{start}/{end}", named(blob)),
            Self::Copy { blob, from } => format!("/copies/{}/{from}", named(blob)),
            Self::Move { blob, from } => format!("/moves/{}/{from}", named(blob)),
            Self::Shell { attempt, id } => format!("/shells/{}/{}/{id}", attempt.job, attempt.number),
        }
    }

    fn parse(path: &str) -> Option<Self> {
        let digest = |text: &str| hex::FromHex::from_hex(text).ok();
        let blob = |name, size: &str| Some(Blob { digest: digest(name)?, size: size.parse().ok()? });
        let parts: Vec<_> = path.strip_prefix('/')?.split('/').collect();
        Some(match parts[..] {
            ["blobs", name, size, start, end] => {
                Self::Range { blob: blob(name, size)?, start: start.parse().ok()?, end: end.parse().ok()? }
            }
            ["copies", name, size, from] => Self::Copy { blob: blob(name, size)?, from: from.parse().ok()? },
            ["moves", name, size, from] => Self::Move { blob: blob(name, size)?, from: from.parse().ok()? },
            ["shells", job, number, id] => {
                let attempt = AttemptId { job: job.parse().ok()?, number: number.parse().ok()? };
                Self::Shell { attempt, id: id.parse().ok()? }
            }
            _ => Self::Log(LogRequest::parse(&parts)?),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wanted_round_trips_through_its_path_and_other_paths_are_refused() {
        let blob = Blob { digest: [0xab; 32], size: 7 };
        for wanted in [
            BulkRequest::Range { blob, start: 1, end: u64::MAX },
            BulkRequest::Copy { blob, from: NodeId(9) },
            BulkRequest::Move { blob, from: NodeId(9) },
            BulkRequest::Shell {
                attempt: AttemptId { job: domain::JobId { run: domain::RunId(3), index: 4 }, number: 2 },
                id: ShellId(5),
            },
        ] {
            assert_eq!(BulkRequest::parse(&wanted.path()), Some(wanted));
            assert_eq!(BulkRequest::parse(&format!("{}/x", wanted.path())), None);
        }
        for bad in ["", "/", "/logs", "/blobs/../7/0/7", "/blobs/abcd/7/0/7", "/logs/a/1/0/0", "/etc/passwd"]
        {
            assert_eq!(BulkRequest::parse(bad), None, "{bad:?}");
        }
    }
}
