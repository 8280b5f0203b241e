//! Answers the requests of a job's Docker clients that its init passes to the node. [`allowed_requests`] decides which
//! of them reach the node's own engine.

use std::convert::Infallible;
use std::io;

use futures::TryStreamExt;
use http::header::{CONNECTION, CONTENT_TYPE, HOST, UPGRADE};
use http::{Method, Request, StatusCode};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use job_protocol::docker_wire::copy::AS_SERVICE_USER;
use job_protocol::docker_wire::{REGISTRY_PATH, SERVICE_EXEC_PREFIX};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::task::JoinSet;
use tokio_util::io::StreamReader;

use super::allowed_requests::{self, Allowed, Refusal};
use super::engine::Engine;
use super::job_response::{Body, Response, respond, stream, text};
use super::service_files::{CopyError, ServicePath};
use super::service_view;
use crate::job_client::{JobClient, JobService};

const MAX_REQUEST_BYTES: usize = 1 << 20;
const MAX_RESPONSE_BYTES: usize = 16 << 20;

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(transparent)]
    Copy(#[from] CopyError),
    #[error("cannot reach the node's engine: {0}")]
    Connection(#[from] io::Error),
    #[error("the node's engine did not answer: {0}")]
    Http(#[from] hyper::Error),
    #[error("cannot pass the request on to the node's engine: {0}")]
    Request(#[from] http::Error),
    #[error("cannot read the answer of the node's engine")]
    Answer,
}

impl Failure {
    fn status(&self) -> StatusCode {
        match self {
            Self::Refused(_) => StatusCode::FORBIDDEN,
            Self::Copy(CopyError::Missing(_)) => StatusCode::NOT_FOUND,
            Self::Copy(CopyError::Init(_)) => StatusCode::BAD_REQUEST,
            _ => StatusCode::BAD_GATEWAY,
        }
    }
}

/// One connection of a job.
struct Connection<'a> {
    engine: &'a Engine,
    job: JobClient<'a>,
    /// The connections to the node's engine.
    upstream: Mutex<JoinSet<()>>,
    /// The two sides of a request whose protocol changes.
    upgrade: Mutex<Option<(OnUpgrade, OnUpgrade)>>,
}

pub(super) async fn serve<'a>(engine: &'a Engine, stream: UnixStream, job: JobClient<'a>) {
    let connection = Connection { engine, job, upstream: Mutex::default(), upgrade: Mutex::default() };
    let answer = service_fn(|request| async {
        Ok::<_, Infallible>(connection.answer(request).await.unwrap_or_else(|failure| {
            // Clients replace some refusals with a guess of their own, such as "no such directory".
            if let Failure::Refused(why) = &failure {
                (job.note)(why.to_string());
            }
            error(failure.status(), &failure.to_string())
        }))
    });
    let mut http = hyper::server::conn::http1::Builder::new();
    // Scripts and simple clients expect the names of headers as Docker spells them.
    http.title_case_headers(true);
    if let Err(error) = http.serve_connection(TokioIo::new(stream), answer).with_upgrades().await {
        tracing::debug!(%error, "a connection of a job's Docker client failed");
    }
    let upgrade = connection.upgrade.lock().take();
    if let Some((client, engine)) = upgrade
        && let (Ok(client), Ok(engine)) = tokio::join!(client, engine)
    {
        // Either side may leave at any time.
        let _copied =
            tokio::io::copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(engine)).await;
    }
}

impl Connection<'_> {
    async fn answer(&self, mut request: Request<Incoming>) -> Result<Response, Failure> {
        if self.job.may_pull && request.uri().path().starts_with(REGISTRY_PATH) {
            return Ok(self.engine.relay.answer(&request.into_parts().0, self.job.note).await);
        }
        let method = request.method().clone();
        let query = request.uri().query().unwrap_or_default();
        match allowed_requests::check(method.as_str(), request.uri().path(), query, self.job.services)? {
            Allowed::StartEngine => Ok(match (self.job.start_engine)().await {
                Ok(()) => respond(StatusCode::NO_CONTENT, String::new()),
                Err(message) => error(StatusCode::SERVICE_UNAVAILABLE, &message),
            }),
            Allowed::List(query) => {
                // A filter may name a container of the job's engine. That is an error here, and selects nothing.
                let listed = self.get_json(&query.target_for_engine()).await?;
                Ok(respond(StatusCode::OK, query.select(&listed, self.job.services).to_string()))
            }
            Allowed::Inspect { target } => self.inspect(&target).await,
            Allowed::Copy { id, path, flags } => {
                self.copy(ServicePath { docker: &self.engine.docker, id: &id, path: &path }, flags, request)
                    .await
            }
            Allowed::Service { target } => self.send(build(method, &target, text(String::new()))?).await,
            Allowed::Start { id, target } => {
                let description = self.get_json(&format!("/containers/{id}/json")).await?;
                allowed_requests::check_start(&description)?;
                let response = self.send(build(method, &target, text(String::new()))?).await;
                (self.job.after_restart)().await;
                response
            }
            Allowed::CreateExec { target } => {
                let response = self.send(build(method, &target, exec_body(request).await?)?).await?;
                if !response.status().is_success() {
                    return Ok(response);
                }
                let created = read_json(response).await?;
                let id = format!("{SERVICE_EXEC_PREFIX}{}", created["Id"].as_str().ok_or(Failure::Answer)?);
                Ok(respond(StatusCode::CREATED, json!({ "Id": id }).to_string()))
            }
            Allowed::Exec { id, target, has_body } => {
                self.service(&self.get_json(&format!("/exec/{id}/json")).await?["ContainerID"])?;
                let client =
                    request.headers().contains_key(UPGRADE).then(|| hyper::upgrade::on(&mut request));
                let body = if has_body { exec_body(request).await? } else { text(String::new()) };
                self.send_with_upgrade(build(method, &target, body)?, client).await
            }
        }
    }

    fn service(&self, id: &Value) -> Result<&JobService, Refusal> {
        self.job.services.iter().find(|service| *id == *service.container.id).ok_or(Refusal::NoService)
    }

    async fn inspect(&self, target: &str) -> Result<Response, Failure> {
        let description = self.get_json(target).await?;
        let service = self.service(&description["Id"])?;
        let image = description["Image"].as_str().ok_or(Failure::Answer)?;
        let image = self.get_json(&format!("/images/{image}/json")).await?;
        Ok(respond(StatusCode::OK, service_view::describe(description, &image, service).to_string()))
    }

    async fn copy(
        &self,
        place: ServicePath<'_>,
        mut flags: Vec<&str>,
        request: Request<Incoming>,
    ) -> Result<Response, Failure> {
        let description = self.get_json(&format!("/containers/{}/json", place.id)).await?;
        if description["State"]["Status"] != "running" {
            return Err(Refusal::NotRunning.into());
        }
        let stat = place.stat().await?;
        let body = match *request.method() {
            Method::PUT => {
                flags.retain(|flag| *flag != AS_SERVICE_USER || description["Config"]["User"] != "");
                let archive = request.into_body().map_err(io::Error::other).into_data_stream();
                place.unpack(StreamReader::new(archive), &flags).await?;
                text(String::new())
            }
            Method::GET => stream(place.pack().await?.map_err(io::Error::other)),
            _ => text(String::new()),
        };
        let response = http::Response::builder().header(CONTENT_TYPE, "application/x-tar");
        Ok(response.header("X-Docker-Container-Path-Stat", stat).body(body)?)
    }

    async fn get_json(&self, target: &str) -> Result<Value, Failure> {
        read_json(self.send(build(Method::GET, target, text(String::new()))?).await?).await
    }

    async fn send_with_upgrade(
        &self,
        mut request: Request<Body>,
        client: Option<OnUpgrade>,
    ) -> Result<Response, Failure> {
        let Some(client) = client else { return self.send(request).await };
        for (name, value) in [(CONNECTION, "Upgrade"), (UPGRADE, "tcp")] {
            request.headers_mut().insert(name, http::HeaderValue::from_static(value));
        }
        let mut response = self.send(request).await?;
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            let engine = hyper::upgrade::on(&mut response);
            *self.upgrade.lock() = Some((client, engine));
        }
        Ok(response)
    }

    /// Connects as the executor's own client does.
    async fn send(&self, request: Request<Body>) -> Result<Response, Failure> {
        match self.engine.address.split_once("://").unwrap_or_default() {
            ("unix", path) => self.send_over(UnixStream::connect(path).await?, request).await,
            (_, address) => {
                self.send_over(TcpStream::connect(address.trim_end_matches('/')).await?, request).await
            }
        }
    }

    async fn send_over(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        request: Request<Body>,
    ) -> Result<Response, Failure> {
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        {
            let mut upstream = self.upstream.lock();
            while upstream.try_join_next().is_some() {}
            // An error of the connection also ends its request.
            upstream.spawn(async { drop(connection.with_upgrades().await) });
        }
        Ok(sender.send_request(request).await?.map(|body| body.map_err(io::Error::other).boxed_unsync()))
    }
}

fn build(method: Method, target: &str, body: Body) -> Result<Request<Body>, http::Error> {
    let request = Request::builder().method(method).uri(target);
    request.header(HOST, "docker").header(CONTENT_TYPE, "application/json").body(body)
}

fn error(status: StatusCode, message: &str) -> Response {
    respond(status, json!({ "message": message }).to_string())
}

async fn exec_body(request: Request<Incoming>) -> Result<Body, Refusal> {
    let body =
        Limited::new(request.into_body(), MAX_REQUEST_BYTES).collect().await.map_err(|_| Refusal::Body)?;
    allowed_requests::exec_body(&body.to_bytes()).map(text)
}

async fn read_json(response: Response) -> Result<Value, Failure> {
    let body = Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect().await;
    serde_json::from_slice(&body.map_err(|_| Failure::Answer)?.to_bytes()).map_err(|_| Failure::Answer)
}
