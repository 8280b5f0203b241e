//! A worker's HTTP port. It passes each connection to a peer unread, unless it begins with a probe.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use actors::fitness::Obstacle;
use actors::health::{ActorProblem, StatusBoard};
use api::operations::probes::{TAKES_NO_WORK, UNSUPERVISED, no_work_response};
use api::request::Channel;
use api::{Code, Problem};
use domain::Release;
use hyper_util::rt::TokioIo;
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};
use warp::Reply as _;
use workers::Uplink;
use workers::protocol::Purpose;

use super::exposed;

/// Enough for the method and the path of a probe.
const MAX_START_BYTES: u64 = 64;

/// Why a worker is not ready.
#[derive(Debug, thiserror::Error)]
pub enum NotReady {
    #[error("this worker is linked to no peer: {why}")]
    Unlinked { why: String },
    #[error("this worker reaches no peer: {0}")]
    NoPeer(#[source] io::Error),
    #[error("this worker is starting")]
    Starting,
    #[error("{UNSUPERVISED}")]
    Unsupervised,
    #[error("an actor of this node is failing: {0}")]
    Actor(ActorProblem),
    #[error("{TAKES_NO_WORK}: it has not registered; check its log and its Docker engine")]
    NotRegistered,
    #[error("{TAKES_NO_WORK}: its cluster is still at release {0}; see `troupe health`")]
    UnsupportedRelease(Release),
    #[error("{TAKES_NO_WORK}: {0}")]
    Unfit(Obstacle),
}

pub struct Forwarder {
    pub uplink: Arc<Uplink>,
    pub actors: StatusBoard,
    pub readiness: Box<dyn Fn() -> Result<(), NotReady> + Send + Sync>,
}

impl Forwarder {
    pub(super) async fn serve(
        &self,
        client: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        channel: Channel,
        timeout: Duration,
    ) -> io::Result<()> {
        let (reader, mut writer) = tokio::io::split(client);
        let mut reader = BufReader::new(reader);
        let mut start = Vec::new();
        tokio::time::timeout(timeout, (&mut reader).take(MAX_START_BYTES).read_until(b'\n', &mut start))
            .await??;
        let path = start.split(|byte| b" ?".contains(byte)).nth(1).unwrap_or_default();
        let mut reader = start.as_slice().chain(reader);
        let purpose = if channel == Channel::Exposed { Purpose::RawHttp } else { Purpose::Http };
        let decision = match path {
            b"/healthz" if self.actors.is_supervised() => Ok(()),
            b"/healthz" => Err(NotReady::Unsupervised),
            b"/readyz" => (self.readiness)(),
            _ => match self.uplink.open(&purpose).await {
                Err(error) => Err(NotReady::NoPeer(error)),
                Ok(link) => {
                    let (mut answers, mut requests) = tokio::io::split(link.stream);
                    // The peer's timeouts end the connection, even if the client keeps its half open.
                    let send = async {
                        drop(tokio::io::copy(&mut reader, &mut requests).await);
                        drop(requests.shutdown().await);
                        std::future::pending().await
                    };
                    tokio::select! {
                        copied = tokio::io::copy(&mut answers, &mut writer) => copied?,
                        never = send => never,
                    };
                    return writer.shutdown().await;
                }
            },
        };
        let answer = hyper::service::service_fn(|_| {
            let mut response = match &decision {
                Ok(()) if path == b"/healthz" => "ok\n".into_response(),
                Ok(()) => warp::reply::json(&api::dto::Ready { ready: true }).into_response(),
                Err(
                    why @ (NotReady::NotRegistered | NotReady::UnsupportedRelease(_) | NotReady::Unfit(_)),
                ) => no_work_response(why.to_string()),
                Err(why) => api::response::problem(Problem::new(Code::Unavailable, why.to_string())),
            };
            exposed::mark(channel, response.headers_mut());
            std::future::ready(Ok::<_, Infallible>(response))
        });
        let client = TokioIo::new(tokio::io::join(reader, writer));
        let served =
            hyper::server::conn::http1::Builder::new().keep_alive(false).serve_connection(client, answer);
        tokio::time::timeout(timeout, served).await?.map_err(io::Error::other)
    }
}
