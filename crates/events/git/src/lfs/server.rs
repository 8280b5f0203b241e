//! Client for a Git LFS server's batch API and basic transfers, as specified in `docs/api` of git-lfs.
//!
//! The git-lfs program is not used, because it would contact any address in a link or redirect without the
//! node's address checks.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use futures::{Stream, StreamExt, TryStreamExt};
use reqwest::header::{LOCATION, RETRY_AFTER};
use reqwest::{Client, Response, StatusCode, Url};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::sync::Mutex;
use tokio_util::io::ReaderStream;

use super::error::{ConnectionError, LfsError, MaskedError, ServerError};
use super::limits::{MAX_ANSWER_BYTES, MAX_REDIRECTS};
use super::pointer::Object;
use crate::CloneUrl;
use crate::clone_url::Credentials;
use crate::relay::{MAX_RELAY_TRIES, RelayAccess, RelayStream, RelayedObject};
use egress::Trust;
use egress::http::CheckedClient;

/// Maximum number of objects in one batch API request.
pub(super) const MAX_BATCH_OBJECTS: usize = 100;
const MEDIA_TYPE: &str = "application/vnd.git-lfs+json";
/// Server messages are truncated to this length when quoted in errors.
const MAX_QUOTED_CHARS: usize = 200;
const MAX_RATE_LIMIT_WAITS: usize = 2;
const MAX_RATE_LIMIT_WAIT: Duration = Duration::from_secs(60);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// A download is aborted after this long without data.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) struct Server {
    /// The repository's URL and credentials.
    url: CloneUrl,
    endpoint: Url,
    /// One client for each scheme, host and port.
    clients: Mutex<HashMap<String, Client>>,
}

/// The URL and request headers for downloading one object.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
pub(super) struct Link {
    href: String,
    #[serde(default)]
    header: BTreeMap<String, String>,
}

#[derive(Serialize)]
struct BatchRequest<'a> {
    operation: &'static str,
    transfers: [&'static str; 1],
    hash_algo: &'static str,
    objects: Vec<ObjectRequest<'a>>,
}

#[derive(Serialize)]
struct ObjectRequest<'a> {
    oid: &'a str,
    size: u64,
}

#[derive(Deserialize)]
struct BatchResponse {
    #[serde(default)]
    transfer: Option<String>,
    objects: Vec<ObjectResponse>,
}

#[derive(Deserialize)]
struct ObjectResponse {
    oid: String,
    #[serde(default)]
    actions: Option<Actions>,
    #[serde(default)]
    error: Option<ObjectError>,
}

#[derive(Deserialize)]
struct Actions {
    #[serde(default)]
    download: Option<Link>,
}

#[derive(Deserialize)]
struct ObjectError {
    #[serde(default)]
    message: String,
}

impl Server {
    /// Creates a client for a repository's LFS server. The endpoint is `configured_url` from `.lfsconfig` if
    /// given, and is otherwise derived from the repository's URL.
    ///
    /// # Errors
    /// Fails if the repository's URL is not HTTP(S), or if `configured_url` is invalid, has a password or is
    /// on another server.
    pub(crate) fn new(url: &CloneUrl, configured_url: Option<&str>) -> Result<Self, LfsError> {
        if !url.is_http() {
            return Err(LfsError::NotHttp { url: url.redacted() });
        }
        let endpoint = match configured_url {
            None => {
                let own = url.redacted();
                let own = own.trim_end_matches('/');
                let end = if own.ends_with(".git") { "/info/lfs" } else { ".git/info/lfs" };
                format!("{own}{end}")
            }
            Some(configured_url) => {
                let parsed = CloneUrl::parse(configured_url).map_err(LfsError::ConfiguredUrl)?;
                if parsed.has_password() || !parsed.has_same_origin(url) {
                    return Err(LfsError::OtherServer { url: parsed.redacted() });
                }
                parsed.redacted().trim_end_matches('/').to_owned()
            }
        };
        let endpoint = Url::parse(&endpoint).map_err(|error| LfsError::Endpoint { url: endpoint, error })?;
        Ok(Self { url: url.clone(), endpoint, clients: Mutex::default() })
    }

    /// Requests the download links of up to [`MAX_BATCH_OBJECTS`] objects. Returns them in the same order.
    ///
    /// # Errors
    /// Fails if the request fails or the server lacks one of the objects.
    pub(super) async fn download_links(&self, objects: &[Object]) -> Result<Vec<Link>, MaskedError> {
        // Links may contain the credentials, so a worker gets none.
        if let Credentials::Relayed(_) = self.url.credentials() {
            return Ok(vec![Link::default(); objects.len()]);
        }
        self.request_links(objects).await.map_err(|error| self.masked(error))
    }

    async fn request_links(&self, objects: &[Object]) -> Result<Vec<Link>, ServerError> {
        let wanted =
            objects.iter().map(|object| ObjectRequest { oid: &object.oid, size: object.size }).collect();
        let batch = BatchRequest {
            operation: "download",
            transfers: ["basic"],
            hash_algo: "sha256",
            objects: wanted,
        };
        let batch = serde_json::to_vec(&batch).map_err(ServerError::Encode)?;
        let url = format!("{}/objects/batch", self.endpoint);
        let url = Url::parse(&url).map_err(|error| ServerError::BatchUrl { url, error })?;
        let answer = self.post_batch(&url, batch.into()).await?;
        if !answer.status().is_success() {
            return Err(ServerError::Status { url: (&url).into(), status: answer.status() });
        }
        let answer = read_body(answer, &url).await?;
        let answer: BatchResponse = serde_json::from_slice(&answer).map_err(|error| {
            ServerError::Malformed { url: (&url).into(), quote: self.quoted(&error.to_string()) }
        })?;
        if let Some(other) = answer.transfer.filter(|transfer| transfer != "basic") {
            return Err(ServerError::Transfer { url: (&url).into(), transfer: self.quoted(&other) });
        }
        let found: BTreeMap<String, ObjectResponse> =
            answer.objects.into_iter().map(|found| (found.oid.clone(), found)).collect();
        let link = |object: &Object| {
            let found = found.get(&object.oid);
            let why = found.and_then(|found| found.error.as_ref()).map(|error| error.message.clone());
            let link = found.and_then(|found| found.actions.as_ref()?.download.clone());
            link.filter(|_| why.is_none()).ok_or_else(|| {
                let quote = self.quoted(&why.unwrap_or_default());
                ServerError::NoObject { url: (&url).into(), oid: object.oid.clone(), quote }
            })
        };
        objects.iter().map(link).collect()
    }

    /// Waits out a rate limit. Workers reach one sooner, because a peer asks for each of their objects separately.
    async fn post_batch(&self, url: &Url, batch: Bytes) -> Result<Response, ServerError> {
        let mut waits = 0..MAX_RATE_LIMIT_WAITS;
        loop {
            let mut request = self.client(url).await?.post(url.clone()).body(batch.clone());
            request = request.header("accept", MEDIA_TYPE).header("content-type", MEDIA_TYPE);
            if let Credentials::Basic(user, password) = self.url.credentials() {
                request = request.basic_auth(user, Some(password));
            }
            let answer = request.send().await.map_err(|error| ConnectionError::request(url, error))?;
            if answer.status() != StatusCode::TOO_MANY_REQUESTS || waits.next().is_none() {
                return Ok(answer);
            }
            let now = UNIX_EPOCH.elapsed().unwrap_or_default();
            let header = answer.headers().get(RETRY_AFTER);
            let asked = header.and_then(|value| common::retry_after::parse(value.to_str().ok()?, now));
            tokio::time::sleep(asked.unwrap_or(MAX_RATE_LIMIT_WAIT).min(MAX_RATE_LIMIT_WAIT)).await;
        }
    }

    /// Downloads an object into an existing file and checks its size and digest.
    ///
    /// # Errors
    /// Fails if the download or the write fails, or if the content does not match the pointer.
    pub(super) async fn download(&self, link: &Link, object: &Object, to: &Path) -> Result<(), MaskedError> {
        if let Credentials::Relayed(access) = self.url.credentials() {
            let mut tries = 1..MAX_RELAY_TRIES;
            loop {
                let written = self.download_through(access, object, to).await;
                if written.is_ok() || tries.next().is_none() {
                    return written.map_err(|error| self.masked(error));
                }
            }
        }
        let download = async {
            let (answer, url) = self.follow_redirects(link).await?;
            let chunks = answer.bytes_stream().map_err(|error| ConnectionError::request(&url, error).into());
            Self::write(chunks, &url, object, to).await
        };
        download.await.map_err(|error| self.masked(error))
    }

    async fn download_through(
        &self,
        access: &RelayAccess,
        object: &Object,
        to: &Path,
    ) -> Result<(), ServerError> {
        let wanted =
            RelayedObject { endpoint: self.endpoint.to_string(), oid: object.oid.clone(), size: object.size };
        let peer = access.relay.open(access.request(&self.url.redacted(), Some(wanted))).await;
        let mut peer = BufReader::new(peer.map_err(ServerError::Relay)?);
        let mut line = String::new();
        peer.read_line(&mut line).await.map_err(ServerError::Relay)?;
        if line != "\n" {
            return Err(ServerError::AtPeer { line });
        }
        let chunks = ReaderStream::with_capacity(peer, 64 * 1024).map_err(ServerError::Relay);
        Self::write(chunks, &self.endpoint, object, to).await
    }

    /// Downloads an object for a worker, which checks it.
    pub(crate) async fn relay(
        &self,
        wanted: &RelayedObject,
        worker: &mut impl RelayStream,
    ) -> io::Result<()> {
        let answer = async {
            let links = self.request_links(&[Object { oid: wanted.oid.clone(), size: wanted.size }]).await?;
            self.follow_redirects(&links[0]).await
        };
        let mut answer = match answer.await {
            Ok((answer, _)) => answer,
            Err(error) => return worker.write_all(self.masked(error).to_string().as_bytes()).await,
        };
        worker.write_all(b"\n").await?;
        while let Some(chunk) = answer.chunk().await.map_err(|error| io::Error::other(error.without_url()))? {
            worker.write_all(&chunk).await?;
        }
        Ok(())
    }

    async fn write(
        chunks: impl Stream<Item = Result<Bytes, ServerError>>,
        url: &Url,
        object: &Object,
        to: &Path,
    ) -> Result<(), ServerError> {
        let mut chunks = std::pin::pin!(chunks);
        let unwritten = |error| ServerError::Write { url: url.into(), oid: object.oid.clone(), error };
        let mut file = tokio::fs::File::create(to).await.map_err(unwritten)?;
        let mut digest = Sha256::new();
        let mut size = 0;
        while let Some(chunk) = chunks.try_next().await? {
            size += chunk.len() as u64;
            if size > object.size {
                break;
            }
            digest.update(&chunk);
            file.write_all(&chunk).await.map_err(unwritten)?;
        }
        file.flush().await.map_err(unwritten)?;
        if size != object.size || hex::encode(digest.finalize()) != object.oid {
            return Err(ServerError::Mismatch {
                url: url.into(),
                oid: object.oid.clone(),
                size: object.size,
            });
        }
        // The cache names this file by its digest, so the content must be on disk before the rename.
        file.sync_all().await.map_err(unwritten)
    }

    /// Requests a download link and follows redirects. The link's headers are dropped when a redirect leads
    /// to another origin.
    async fn follow_redirects(&self, link: &Link) -> Result<(Response, Url), ServerError> {
        let mut url = Url::parse(&link.href).map_err(ServerError::Link)?;
        let mut headers = Some(&link.header);
        for _ in 0..=MAX_REDIRECTS {
            let mut request = self.client(&url).await?.get(url.clone());
            for (name, value) in headers.into_iter().flatten() {
                request = request.header(name, value);
            }
            let has_authorization =
                headers.is_some_and(|all| all.keys().any(|n| n.eq_ignore_ascii_case("authorization")));
            if let Credentials::Basic(user, password) = self.url.credentials()
                && self.is_repository_origin(&url)
                && !has_authorization
            {
                request = request.basic_auth(user, Some(password));
            }
            let answer = request.send().await.map_err(|error| ConnectionError::request(&url, error))?;
            if answer.status().is_success() {
                return Ok((answer, url));
            }
            let next = answer.headers().get(LOCATION).filter(|_| answer.status().is_redirection());
            let Some(next) = next.and_then(|next| next.to_str().ok()) else {
                return Err(ServerError::Status { url: (&url).into(), status: answer.status() });
            };
            let next = url.join(next).map_err(|error| ServerError::Redirect { url: (&url).into(), error })?;
            headers = headers.filter(|_| next.origin() == url.origin());
            url = next;
        }
        Err(ServerError::TooManyRedirects { url: (&url).into() })
    }

    fn masked(&self, error: ServerError) -> MaskedError {
        MaskedError { error: Box::new(error), credentials: self.url.credentials().clone() }
    }

    /// Truncates a server's message for use in an error. Masks the password first, so that no part of it
    /// survives the cut.
    fn quoted(&self, words: &str) -> String {
        self.url.credentials().redact(words).chars().take(MAX_QUOTED_CHARS).collect()
    }

    fn is_repository_origin(&self, url: &Url) -> bool {
        url.origin() == self.url.url().origin()
    }

    /// Returns the HTTP client for the URL's origin. The client connects only to addresses that passed the
    /// egress check.
    pub(crate) async fn client(&self, url: &Url) -> Result<Client, ConnectionError> {
        let host = url.host_str().unwrap_or_default();
        if !matches!(url.scheme(), "https" | "http") || host.is_empty() {
            return Err(ConnectionError::NotHttp { url: url.into() });
        }
        let origin = url.origin().ascii_serialization();
        let mut clients = self.clients.lock().await;
        if let Some(client) = clients.get(&origin) {
            return Ok(client.clone());
        }
        let trust = if self.is_repository_origin(url) { Trust::Registered } else { Trust::Others };
        // Unlike a request, this says why a name is refused.
        egress::network().route(url, trust).await.map_err(ConnectionError::Refused)?;
        let timeouts = |builder: reqwest::ClientBuilder| {
            builder.connect_timeout(CONNECT_TIMEOUT).read_timeout(STALL_TIMEOUT)
        };
        let checked = CheckedClient::with_timeouts(trust, timeouts).map_err(ConnectionError::Client)?;
        let client = checked.for_url(url.as_str()).await.map_err(ConnectionError::Refused)?;
        clients.insert(origin, client.clone());
        Ok(client)
    }
}

async fn read_body(answer: Response, url: &Url) -> Result<Vec<u8>, ServerError> {
    let mut bytes = Vec::new();
    let mut chunks = answer.bytes_stream();
    while let Some(chunk) = chunks.next().await {
        let chunk =
            chunk.map_err(|error| ServerError::Body { url: url.into(), error: error.without_url() })?;
        bytes.extend_from_slice(&chunk);
        if bytes.len() > MAX_ANSWER_BYTES {
            return Err(ServerError::AnswerTooLarge { url: url.into() });
        }
    }
    Ok(bytes)
}
