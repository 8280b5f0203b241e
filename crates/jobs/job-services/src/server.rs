//! Accepts the connections of one job, checks its secret, and routes its requests.

use std::convert::Infallible;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use http::header::{AUTHORIZATION, CONNECTION, CONTENT_TYPE};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinSet;

use crate::build::{self, BuildCache, protobuf};
use crate::error::Error;
use crate::request::Request;
use crate::response::Response;
use crate::uploads::{Purpose, Uploads};
use crate::{Job, artifacts, blocks, caches, identity};

/// At this limit, new connections are not accepted until another one closes.
const MAX_CONNECTIONS: usize = 256;
/// Limits each connection's buffers, and therefore also the size of a request's headers.
const BUFFER_BYTES: usize = 128 * 1024;
/// A connection without a request is closed after this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// The HTTP server for one job's services. It runs until `finish` is called or it is dropped.
pub struct Server {
    services: Arc<Services>,
    tasks: JoinSet<()>,
}

struct Services {
    job: Arc<Job>,
    uploads: Uploads,
    build: Arc<BuildCache>,
}

impl Server {
    /// Starts listening on `socket`, which any user may connect to. Takes over the socket path and unfinished
    /// uploads of an earlier server. The job must not be able to write to the socket's directory. Blocking,
    /// and needs a Tokio runtime.
    pub fn start(job: Job, socket: &Path) -> io::Result<Self> {
        let listener = listen(socket)?;
        let job = Arc::new(job);
        let uploads = Uploads::open(&job.directory)?;
        let build = Arc::new(BuildCache::new(Arc::clone(&job)));
        let mut tasks = JoinSet::new();
        tasks.spawn(Arc::clone(&build).store_full_segments());
        let services = Arc::new(Services { job, uploads, build });
        tasks.spawn(accept(listener, Arc::clone(&services)));
        Ok(Self { services, tasks })
    }

    #[must_use]
    pub fn build_cache_use(&self) -> domain::BuildCacheUse {
        self.services.build.usage()
    }

    /// Shares what the job's init caches by itself with the jobs of the same stamp. Without a stamp, no other job finds it.
    pub fn set_stamp(&self, stamp: &str) {
        self.services.build.stamp.get_or_init(|| stamp.to_owned());
    }

    /// Stops serving, and stores the rest of the build cache. Returns a warning if objects were lost.
    pub async fn finish(mut self) -> Option<String> {
        self.tasks.shutdown().await;
        self.services.build.finish().await
    }
}

/// Listens on a socket that any user may connect to, and replaces that of an earlier process. Needs a Tokio runtime.
///
/// # Errors
/// Fails if the directory cannot be written.
pub fn listen(socket: &Path) -> io::Result<UnixListener> {
    let (directory, name) = socket.parent().zip(socket.file_name()).ok_or(io::ErrorKind::InvalidInput)?;
    // Bind through `/proc/self/fd` to keep the path short: a socket path is limited to 107 bytes.
    let directory = File::open(directory)?;
    let new =
        PathBuf::from(format!("/proc/self/fd/{}", directory.as_raw_fd())).join(name).with_extension("new");
    if new.exists() {
        fs::remove_file(&new)?;
    }
    let listener = UnixListener::bind(&new)?;
    fs::set_permissions(&new, Permissions::from_mode(0o666))?;
    fs::rename(new, socket)?;
    Ok(listener)
}

async fn accept(listener: UnixListener, services: Arc<Services>) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            Some(_) = connections.join_next() => {}
            accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => match accepted {
                Ok((stream, _)) => drop(connections.spawn(serve(stream, Arc::clone(&services)))),
                // The error may be temporary, such as too many open files.
                Err(_) => tokio::time::sleep(ACCEPT_RETRY_DELAY).await,
            },
        }
    }
}

async fn serve(stream: UnixStream, services: Arc<Services>) {
    let answer = service_fn(|request| {
        let services = Arc::clone(&services);
        let mut request = Request(request);
        async move {
            if let Some(relay) = services.job.forge.as_ref().filter(|_| !is_own_path(request.0.uri().path()))
            {
                return Ok(relay
                    .serve(&services.job, request)
                    .await
                    .unwrap_or_else(|error| error.response()));
            }
            let response = services.route(&mut request).await.unwrap_or_else(|error| error.response());
            request.discard().await;
            Ok::<_, Infallible>(response)
        }
    });
    let mut http = http1::Builder::new();
    // `half_close` lets the server finish storing a large upload after the client has timed out. The client's
    // retry then finds the upload complete.
    http.half_close(true)
        .max_buf_size(BUFFER_BYTES)
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_TIMEOUT);
    if let Err(error) = http.serve_connection(TokioIo::new(stream), answer).await {
        tracing::debug!(attempt = %services.job.attempt, ?error, "a connection of a job failed");
    }
}

impl Services {
    async fn route(&self, request: &mut Request) -> Result<Response, Error> {
        let Self { job, uploads, build } = self;
        let method = request.0.method().clone();
        let uri = request.0.uri().clone();
        let path: Vec<_> = uri.path().split('/').filter(|part| !part.is_empty()).collect();
        let is_for_identity = path == ["identity"];
        if !extract_secret(request, &path)
            .is_some_and(|secret| job.access.accepts_secret(&secret, is_for_identity))
        {
            return Err(Error::Unauthenticated);
        }
        match (method.as_str(), &path[..]) {
            (method, ["build", _, name @ ..]) => build::serve(build, method, &name.join("/"), request).await,
            ("GET", ["identity"]) => identity::issue(job, request).await,
            ("GET", ["_apis", "artifactcache", "cache"]) => caches::find(job, request).await,
            ("GET", ["_apis", "artifactcache", "caches"]) => caches::list(job, request),
            ("POST", ["_apis", "artifactcache", "caches"]) => caches::reserve(job, uploads, request).await,
            ("PATCH", ["_apis", "artifactcache", "caches", id]) => {
                let mut response = caches::add_chunk(job, uploads.get(id)?, request).await?;
                // Older toolkits never read this answer, and Node.js then waits minutes for its connection to end.
                response.headers_mut().insert(CONNECTION, http::HeaderValue::from_static("close"));
                Ok(response)
            }
            ("POST", ["_apis", "artifactcache", "caches", id]) => {
                caches::commit(job, uploads, id, request).await
            }
            ("GET" | "HEAD", ["signed", "caches", digest]) => caches::download(job, digest, request).await,
            ("POST", ["twirp", artifacts::SERVICE, call]) => {
                artifacts::call(job, uploads, call, request).await
            }
            ("POST", ["twirp", caches::v2::SERVICE, call]) => match request.header(CONTENT_TYPE) {
                Some(protobuf::CONTENT_TYPE) => protobuf::call(job, build, call, request).await,
                _ => caches::v2::call(job, uploads, call, request).await,
            },
            // The path has three segments because Azure's client expects account, container and blob.
            ("PUT", ["signed", "uploads", id]) => {
                let upload = uploads.get(id)?;
                let limit = match upload.purpose {
                    Purpose::Cache { .. } => caches::limit(job),
                    Purpose::Artifact { .. } => artifacts::limit(job),
                };
                blocks::put(job, upload, limit, request).await
            }
            ("GET", ["signed", "artifacts", id]) => artifacts::download(job, id).await,
            _ => Err(Error::NoRoute),
        }
    }
}

fn is_own_path(path: &str) -> bool {
    matches!(
        path.split('/').find(|part| !part.is_empty()),
        Some("build" | "identity" | "_apis" | "signed" | "twirp")
    )
}

fn extract_secret(request: &Request, path: &[&str]) -> Option<String> {
    match path {
        ["build", secret, ..] => Some((*secret).to_owned()),
        ["identity"] => Some(request.header(AUTHORIZATION)?.rsplit_once(' ')?.1.to_owned()),
        ["signed", ..] => request.query("sig"),
        _ => Some(request.header(AUTHORIZATION)?.rsplit_once('.')?.1.to_owned()),
    }
}
