//! Answers the pulls of jobs' engines from the node's mirrors, with the node's logins (docs/adr/0074).
//!
//! A job gets content, but never a password, a token or a redirect. Its own login is not passed on.

mod client;
mod pull;

use std::collections::HashMap;
use std::io;
use std::time::Duration;

use bollard::Docker;
use bollard::auth::DockerCredentials;
use egress::http::{read_body_prefix, root_cause};
use futures::TryStreamExt;
use http::header::{ACCEPT, RANGE, WWW_AUTHENTICATE};
use http::request::Parts;
use http::{HeaderMap, StatusCode};
use job_protocol::docker_wire::REGISTRY_PATH;
use parking_lot::Mutex;
use reqwest::RequestBuilder;
use serde_json::{Value, json};

use self::client::RegistryClient;
use self::pull::{Pull, Source, bearer_parameter, server_of};
use super::classify_error::request_error;
use super::job_response::{Response, respond, stream};
use super::options::DockerOptions;
use super::registries::{Registries, split_reference};

const PASSED_HEADERS: [&str; 5] =
    ["accept-ranges", "content-length", "content-range", "content-type", "docker-content-digest"];
/// A registry converts a manifest whose type is not listed, which changes its digest.
const MANIFEST_TYPES: &str = "application/vnd.oci.image.index.v1+json, application/vnd.oci.image.manifest.v1+json, \
    application/vnd.docker.distribution.manifest.list.v2+json, application/vnd.docker.distribution.manifest.v2+json";
const DIGEST_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_TOKEN_BYTES: usize = 64 * 1024;
/// Jobs choose the repositories, so all tokens are forgotten at this number.
const MAX_TOKENS: usize = 256;

#[derive(Debug, thiserror::Error)]
enum RelayError {
    #[error(transparent)]
    Node(#[from] crate::Error),
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
    #[error("{}", root_cause(.0))]
    Http(#[from] reqwest::Error),
    #[error("it answers {0}")]
    Status(StatusCode),
    #[error("it gives no token, and answers {0}")]
    NoToken(StatusCode),
    #[error("it asks for the login without HTTPS")]
    PlainLogin,
}

#[derive(Debug)]
pub(super) struct RegistryRelay {
    docker: Docker,
    pub(super) registries: Registries,
    stall: Duration,
    /// By host.
    clients: Mutex<HashMap<String, RegistryClient>>,
    /// A token is used until its registry refuses it.
    tokens: Mutex<HashMap<Source, String>>,
}

impl RegistryRelay {
    pub(super) fn new(docker: Docker, options: &DockerOptions) -> Self {
        let registries = Registries::new(options);
        Self {
            docker,
            registries,
            stall: options.pull_stall,
            clients: Mutex::default(),
            tokens: Mutex::default(),
        }
    }

    /// Every failure becomes 404. The engine then asks the image's own registry, with the job's login.
    pub(super) async fn answer(&self, request: &Parts, note: &(dyn Fn(String) + Sync)) -> Response {
        if request.uri.path() == REGISTRY_PATH {
            return respond(StatusCode::OK, "{}".to_owned());
        }
        if let Some(pull) = Pull::parse(request.method.as_str(), request.uri.path()) {
            for source in pull.sources(&self.registries) {
                match self.fetch(&source, &pull.object, request).await {
                    Ok(found) => return pass_on(found),
                    Err(RelayError::Status(StatusCode::NOT_FOUND)) => {}
                    Err(error) => {
                        note(format!(
                            "the node cannot pull {} from {}: {error}",
                            source.repository, source.host
                        ));
                    }
                }
            }
        }
        let error = json!({ "code": "NAME_UNKNOWN", "message": "the job's node cannot pull this" });
        respond(StatusCode::NOT_FOUND, json!({ "errors": [error] }).to_string())
    }

    /// Asks the image's mirror, and then its registry, for its digest. Returns None if neither gives one. The engine's own
    /// request for this would count against Docker Hub's limit, and Podman lacks it.
    pub(super) async fn digest(&self, image: &str) -> Option<String> {
        for name in self.registries.mirrored(image).into_iter().chain([image.to_owned()]) {
            if let Some(digest) = self.digest_at(&name).await {
                return Some(digest);
            }
        }
        None
    }

    async fn digest_at(&self, image: &str) -> Option<String> {
        let (repository, reference) = split_reference(image);
        let source = Source::from_image(&repository)?;
        let object = format!("manifests/{reference}");
        let request = http::Request::head("/").header(ACCEPT, MANIFEST_TYPES).body(()).ok()?.into_parts().0;
        // Loading the certificates must not count as the registry's time.
        self.client(&source.host).await.ok()?;

        let answer =
            tokio::time::timeout(DIGEST_TIMEOUT, self.fetch(&source, &object, &request)).await.ok()?;
        let answer =
            answer.inspect_err(|error| tracing::debug!(image, %error, "cannot get a digest")).ok()?;
        Some(answer.headers().get("docker-content-digest")?.to_str().ok()?.to_owned())
    }

    async fn fetch(
        &self,
        source: &Source,
        object: &str,
        request: &Parts,
    ) -> Result<reqwest::Response, RelayError> {
        let client = self.client(&source.host).await?;
        let wanted = request.headers.iter().filter(|(name, _)| [ACCEPT, RANGE].contains(name));
        let headers = HeaderMap::from_iter(wanted.map(|(name, value)| (name.clone(), value.clone())));
        let http = client.http.get().await;
        let begin = |url: &str| http.request(request.method.clone(), url).headers(headers.clone());
        let known = self.tokens.lock().get(source).cloned();
        let send = |url: &str| known.iter().fold(begin(url), RequestBuilder::bearer_auth).send();
        let mut url = source.url("https", &client.server, object);
        let mut answer = match send(&url).await {
            Err(_) if client.is_insecure => {
                url = source.url("http", &client.server, object);
                send(&url).await?
            }
            answer => answer?,
        };
        // After a redirect, another server would choose where the login goes.
        let is_own = reqwest::Url::parse(&url).is_ok_and(|url| url.origin() == answer.url().origin());
        if answer.status() == StatusCode::UNAUTHORIZED && is_own {
            let challenge = answer.headers().get(WWW_AUTHENTICATE).and_then(|value| value.to_str().ok());
            let challenge = challenge.unwrap_or_default().to_owned();
            answer = self.authorize(begin(&url), &client, source, &challenge).await?.send().await?;
        }
        if answer.status().is_success() { Ok(answer) } else { Err(RelayError::Status(answer.status())) }
    }

    /// Adds what the challenge asks for: the login itself, or a token that can only pull this repository.
    async fn authorize(
        &self,
        request: RequestBuilder,
        client: &RegistryClient,
        source: &Source,
        challenge: &str,
    ) -> Result<RequestBuilder, RelayError> {
        let login = self.registries.credentials(&format!("{}/{}", source.host, source.repository)).await?;
        let Some(realm) = bearer_parameter(challenge, "realm") else { return Ok(with_login(request, login)) };
        if !realm.starts_with("https://") && !client.is_insecure {
            return Err(RelayError::PlainLogin);
        }
        let scope = format!("repository:{}:pull", source.repository);
        let mut query = vec![("scope", scope.as_str())];
        query.extend(bearer_parameter(challenge, "service").map(|service| ("service", service)));
        let answer = with_login(client.http.get().await.get(realm).query(&query), login).send().await?;
        let status = answer.status();
        let body: Value =
            serde_json::from_slice(&read_body_prefix(answer, MAX_TOKEN_BYTES).await).unwrap_or_default();
        let mut found = ["token", "access_token"].into_iter().filter_map(|name| body[name].as_str());
        let token = found.find(|token| !token.is_empty()).ok_or(RelayError::NoToken(status))?;
        let mut tokens = self.tokens.lock();
        if tokens.len() >= MAX_TOKENS {
            tokens.clear();
        }
        tokens.insert(source.clone(), token.to_owned());
        Ok(request.bearer_auth(token))
    }

    async fn client(&self, host: &str) -> Result<RegistryClient, RelayError> {
        let clients = || self.clients.lock();
        if let Some(client) = clients().get(host) {
            return Ok(client.clone());
        }
        let about = self.docker.info().await.map_err(|e| request_error("report its settings", &e))?;
        let name = host.to_owned();
        let server = server_of(host, about.index_server_address.as_deref());
        let stall = self.stall;
        let build =
            move || RegistryClient::new(&name, server, &about.registry_config.unwrap_or_default(), stall);
        let client = tokio::task::spawn_blocking(build).await??;
        clients().insert(host.to_owned(), client.clone());
        Ok(client)
    }
}

fn with_login(request: RequestBuilder, login: Option<DockerCredentials>) -> RequestBuilder {
    match login {
        Some(login) => request.basic_auth(login.username.unwrap_or_default(), login.password),
        None => request,
    }
}

fn pass_on(found: reqwest::Response) -> Response {
    let status = found.status();
    let passed = found.headers().iter().filter(|(name, _)| PASSED_HEADERS.contains(&name.as_str()));
    let headers = passed.map(|(name, value)| (name.clone(), value.clone())).collect();
    let mut response =
        Response::new(stream(found.bytes_stream().map_err(|e| io::Error::other(e.without_url()))));
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    response
}
