//! Transfers logs and artifacts between nodes over HTTP/2. They use their own links, so they have flow
//! control and never delay a heartbeat. Only members can connect; the link's certificate is the only
//! authorization.

mod client;
mod server;

use domain::{Blob, Digest, NodeId};
use futures::future::BoxFuture;
use http::Method;
use storage::blobs::ByteStream;

use crate::logs::LogRequest;
pub use client::{Client, FetchError};
pub use server::serve;

/// The answer to [`BulkRequest::Copy`] once the copy is synced. Any other text is an error.
pub(crate) const COPIED: &str = "copied";

/// Serves this node's logs and blobs to other nodes.
pub trait BulkService: Send + Sync + 'static {
    fn serve(&self, wanted: BulkRequest) -> BoxFuture<'_, Result<ByteStream, FetchError>>;
}

/// Fetches logs and blobs from other nodes.
pub trait Peers: Send + Sync + 'static {
    /// If the node is lost during the transfer, the stream ends with an error.
    fn fetch(&self, node: NodeId, wanted: BulkRequest) -> BoxFuture<'_, Result<ByteStream, FetchError>>;
}

/// What to ask of another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BulkRequest {
    /// A log that is not sealed.
    Log(LogRequest),
    /// A blob, as the first release asks for it.
    Whole {
        digest: Digest,
    },
    Range {
        blob: Blob,
        start: u64,
        end: u64,
    },
    /// Fetch this blob and keep it.
    Copy {
        blob: Blob,
        from: NodeId,
    },
}

impl BulkRequest {
    fn method(&self) -> Method {
        if matches!(self, Self::Copy { .. }) { Method::POST } else { Method::GET }
    }

    fn path(&self) -> String {
        let named = |blob: &Blob| format!("{}/{}", hex::encode(blob.digest), blob.size);
        match self {
            Self::Log(request) => request.path(),
            Self::Whole { digest } => format!("/artifacts/{}", hex::encode(digest)),
            Self::Range { blob, start, end } => format!("/blobs/{}/{start}/{end}", named(blob)),
            Self::Copy { blob, from } => format!("/copies/{}/{from}", named(blob)),
        }
    }

    fn parse(path: &str) -> Option<Self> {
        let digest = |text: &str| hex::FromHex::from_hex(text).ok();
        let blob = |name, size: &str| Some(Blob { digest: digest(name)?, size: size.parse().ok()? });
        let parts: Vec<_> = path.strip_prefix('/')?.split('/').collect();
        Some(match parts[..] {
            ["artifacts", name] => Self::Whole { digest: digest(name)? },
            ["blobs", name, size, start, end] => {
                Self::Range { blob: blob(name, size)?, start: start.parse().ok()?, end: end.parse().ok()? }
            }
            ["copies", name, size, from] => Self::Copy { blob: blob(name, size)?, from: from.parse().ok()? },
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
            BulkRequest::Whole { digest: blob.digest },
            BulkRequest::Range { blob, start: 1, end: u64::MAX },
            BulkRequest::Copy { blob, from: NodeId(9) },
        ] {
            assert_eq!(BulkRequest::parse(&wanted.path()), Some(wanted));
            assert_eq!(BulkRequest::parse(&format!("{}/x", wanted.path())), None);
        }
        for bad in ["", "/", "/logs", "/artifacts/..", "/artifacts/abcd", "/logs/a/1/0/0", "/etc/passwd"] {
            assert_eq!(BulkRequest::parse(bad), None, "{bad:?}");
        }
    }
}
