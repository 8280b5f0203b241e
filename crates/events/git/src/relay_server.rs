//! The peer's side of a worker's fetch. It can only read, whatever the stored credentials allow.

use std::convert::Infallible;
use std::io;
use std::process::Stdio;
use std::sync::Arc;

use common::shell;
use domain::{Event, Repo};
use egress::Trust;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use reqwest::Body;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::clone_url::{Credentials, percent_decode};
use crate::lfs::{self, ConnectionError, Server};
use crate::relay::{Relay, RelayRequest, RelayStream};
use crate::remote::Remote;
use crate::tunnel::error_packet;
use crate::{CloneUrl, Mirrors};

const PASSED_HEADERS: [&str; 4] = ["git-protocol", "content-type", "content-encoding", "user-agent"];
/// Limits a list of the commits that git wants and has.
const MAX_REQUEST_BYTES: usize = 16 << 20;

impl RelayRequest {
    /// Returns whether a job on a peer would use `repo`'s credentials for this. `event` is None if the job only uses
    /// the repository's actions.
    #[must_use]
    pub fn is_allowed(&self, repo: &Repo, event: Option<&Event>) -> bool {
        let Ok(own) = CloneUrl::parse(&repo.clone_url) else { return false };
        let scope = event.map(|event| repo.credential_scope(event, &own.repository())).unwrap_or_default();
        let is_in_scope = |url: CloneUrl| url.has_same_origin(&own) && url.matches_any(&scope);
        match &self.object {
            None => self.url == own.redacted() || CloneUrl::parse(&self.url).is_ok_and(is_in_scope),
            Some(object) => lfs::repository_url(&object.endpoint).is_some_and(is_in_scope),
        }
    }
}

impl Mirrors {
    /// Fetches with stored credentials only through the peers.
    #[must_use]
    pub fn with_relay(mut self, relay: Arc<dyn Relay>) -> Self {
        self.relay = Some(relay);
        self
    }

    /// Serves a request that has passed [`RelayRequest::is_allowed`]. `own` is the URL of its repository, with the
    /// credentials.
    pub async fn relay(
        &self,
        own: &CloneUrl,
        request: &RelayRequest,
        mut worker: impl RelayStream,
    ) -> io::Result<()> {
        if let Some(object) = &request.object {
            let server = Server::new(own, Some(&object.endpoint)).map_err(io::Error::other)?;
            server.relay(object, &mut worker).await?;
            return worker.shutdown().await;
        }
        let url = CloneUrl::parse(&request.url).map_err(io::Error::other)?.with_credentials_of(own);
        if !url.is_http() {
            if let Err(why) = self.relay_ssh(&url, &mut worker).await {
                worker.write_all(&error_packet(&why.to_string())).await?;
            }
            return worker.shutdown().await;
        }
        let server = Server::new(&url, None).map_err(io::Error::other)?;
        let service = hyper::service::service_fn(|request| async {
            let answer = relay_http(&server, &url, request).await;
            Ok::<_, Infallible>(
                answer.unwrap_or_else(|error| error_response(StatusCode::BAD_GATEWAY, error.to_string())),
            )
        });
        let connection =
            hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(worker), service);
        connection.await.map_err(io::Error::other)
    }

    async fn relay_ssh(&self, url: &CloneUrl, worker: &mut impl RelayStream) -> io::Result<()> {
        let remote =
            Remote::open(url, Trust::Registered, &self.root, &self.root).await.map_err(io::Error::other)?;
        let path = percent_decode(url.url().path());
        let user = percent_decode(url.url().username());
        // As in git, `/~name` means a home directory.
        let path = if path.starts_with("/~") { &path[1..] } else { &path };
        let mut ssh = tokio::process::Command::new("sh")
            .args(["-c", r#"eval "exec $GIT_SSH_COMMAND"' "$@"'"#, "ssh", "-oSendEnv=GIT_PROTOCOL"])
            .args((!user.is_empty()).then(|| format!("-l{user}")))
            .args([&format!("-p{}", url.port()), "--", url.host().trim_matches(['[', ']'])])
            .arg(format!("git-upload-pack {}", shell::quote(path)))
            .envs(remote.env.clone())
            .env("GIT_PROTOCOL", "version=2")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let pipes = ssh.stdin.take().zip(ssh.stdout.take()).zip(ssh.stderr.take());
        let ((mut input, mut output), errors) = pipes.ok_or(io::ErrorKind::BrokenPipe)?;
        let (mut requests, mut answers) = tokio::io::split(worker);
        let send = async move {
            // ssh says why, if it ends early.
            drop(tokio::io::copy(&mut requests, &mut input).await);
            drop(input);
            std::future::pending().await
        };
        tokio::select! {
            copied = tokio::io::copy(&mut output, &mut answers) => copied?,
            never = send => never,
        };
        let mut why = String::new();
        errors.take(4096).read_to_string(&mut why).await?;
        if ssh.wait().await?.success() { Ok(()) } else { Err(io::Error::other(why)) }
    }
}

/// Why a worker's HTTP request is not passed on.
#[derive(Debug, thiserror::Error)]
enum RelayError {
    #[error(transparent)]
    Connection(#[from] ConnectionError),
    /// The request broke off, or exceeds [`MAX_REQUEST_BYTES`].
    #[error(transparent)]
    Body(Box<dyn std::error::Error + Send + Sync>),
    #[error("a worker can only fetch, and only with git's smart protocol")]
    NotFetch,
}

/// Passes on the two requests of a fetch (`git help protocol-http`). The worker's path is not used.
async fn relay_http(
    server: &Server,
    url: &CloneUrl,
    request: Request<Incoming>,
) -> Result<Response<Body>, RelayError> {
    let client = server.client(url.url()).await?;
    let base = url.redacted();
    let (head, body) = request.into_parts();
    let base = base.trim_end_matches('/');
    let mut request = match head.method {
        Method::GET if head.uri.query() == Some("service=git-upload-pack") => {
            client.get(format!("{base}/info/refs?service=git-upload-pack"))
        }
        Method::POST if head.uri.path().ends_with("/git-upload-pack") => {
            let body = http_body_util::Limited::new(body, MAX_REQUEST_BYTES).collect().await;
            client.post(format!("{base}/git-upload-pack")).body(body.map_err(RelayError::Body)?.to_bytes())
        }
        _ => return Err(RelayError::NotFetch),
    };
    for (name, value) in head.headers.iter().filter(|(name, _)| PASSED_HEADERS.contains(&name.as_str())) {
        request = request.header(name, value);
    }
    if let Credentials::Basic(user, password) = url.credentials() {
        request = request.basic_auth(user, Some(password));
    }
    let answer = request.send().await.map_err(|error| ConnectionError::request(url.url(), error))?;
    // The body of an error may repeat the credentials. Its status lets the worker tell a refusal from an outage.
    if !answer.status().is_success() {
        // After 401, git would ask the worker for a password.
        let status =
            if answer.status() == StatusCode::UNAUTHORIZED { StatusCode::FORBIDDEN } else { answer.status() };
        return Ok(error_response(status, format!("{url} answered {}", answer.status())));
    }
    let kind = answer.headers().get(CONTENT_TYPE).cloned();
    Ok(with_type(answer.into(), kind))
}

fn error_response(status: StatusCode, why: String) -> Response<Body> {
    let mut answer = with_type(why.into(), Some(HeaderValue::from_static("text/plain")));
    *answer.status_mut() = status;
    answer
}

fn with_type(body: Body, kind: Option<HeaderValue>) -> Response<Body> {
    let mut answer = Response::new(body);
    answer.headers_mut().extend(kind.map(|kind| (CONTENT_TYPE, kind)));
    answer
}
