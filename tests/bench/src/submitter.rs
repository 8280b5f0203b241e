//! Sends a benchmark's submits, either over the HTTP API or directly to the cluster port, as a node does when
//! it forwards a request. Both ways use the same API token.

use std::path::PathBuf;
use std::time::Duration;

use domain::{NewRun, Reply, RunId};
use futures::future::try_join_all;
use hyper::{HeaderMap, StatusCode, Version, header};
use sha2::{Digest, Sha256};
use state_machine::Command;

use super::connection::Connection;
use super::error::Error;
use super::workload::KeyedSubmit;
use api::dto::CreatedRun;
use api::operations::probes::Health;
use api::operations::runs::{CancelRun, SubmitRun};
use api::{Code, Problem};
use client::api_client::ApiRequest;
use client::{Client, Failure};

/// Delay after a refused submit, unless the response has a `Retry-After` header.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Time limit for finding a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// The queue limit for submits to the cluster port. Set so high that a benchmark never reaches it.
const MAX_OPEN_JOBS: u32 = 10_000_000;
/// As many as the clients of other systems get in `scripts/bench/peers.sh`.
const HTTP2_CONNECTIONS: usize = 8;

/// Options for the cluster's links.
#[derive(Debug, Clone, clap::Args)]
pub struct Links {
    /// Cluster ports of nodes, separated by commas. Submits go over the cluster's links, as from a node that
    /// forwards them, and need a token with the right `submit`, as over HTTP.
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', required = true)]
    pub nodes: Vec<String>,
    /// File with the certificate of the cluster's CA.
    #[arg(long, value_name = "FILE")]
    ca: PathBuf,
    /// File with a certificate from that CA, for a name that no node has: `troupe ca issue bench`.
    #[arg(long, value_name = "FILE")]
    cert: PathBuf,
    /// File with the key of that certificate.
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
}

impl Links {
    /// Creates a client for the nodes' cluster ports. Fails if the certificates cannot be loaded.
    pub fn open(&self, token: &str) -> Result<raft_store::Client, Failure> {
        let ca = self.ca.clone();
        let cert = self.cert.clone();
        let key = self.key.clone();
        let identity = transport::Identity::load(transport::Files { ca, cert, key }).map_err(Error::from)?;
        let dialer = transport::Dialer::new(identity);
        let options = raft_store::ClientOptions {
            transport: std::sync::Arc::new(dialer),
            nodes: self.nodes.clone(),
            bearer: raft_store::Bearer::new(token),
            propose: LEADER_TIMEOUT,
        };
        Ok(raft_store::Client::open(options))
    }
}

#[derive(Debug, Clone)]
pub enum Submitter {
    /// Submits over the HTTP API. With HTTP/1.1, each client has its own connection.
    Http(Client, Version),
    /// Submits to the cluster port. All clients share the connections, and their submits are batched.
    Links(raft_store::Client),
}

/// What one client of a stage submits through.
pub enum ConnectedSubmitter {
    Direct(Connection),
    /// For links and HTTPS, whose clients manage the connections.
    Pooled(Submitter),
}

impl ConnectedSubmitter {
    pub async fn submit(&mut self, keyed: &KeyedSubmit) -> Result<RunId, SubmitError> {
        match self {
            Self::Direct(connection) => {
                let response = connection.submit(keyed).await.map_err(|_| no_answer())?;
                read_answer(response.status(), response.headers(), response.body())
            }
            Self::Pooled(submitter) => submitter.submit(keyed).await,
        }
    }

    fn share(&self) -> Self {
        match self {
            Self::Direct(connection) => Self::Direct(connection.share()),
            Self::Pooled(submitter) => Self::Pooled(submitter.clone()),
        }
    }
}

/// Why a submit was not accepted.
#[derive(Debug)]
pub struct SubmitError {
    /// The error as the report shows it, such as an HTTP status with its error code, or "no answer".
    pub description: String,
    /// True if the run may have been created anyway.
    pub outcome_unknown: bool,
    /// How long to wait before the next submit.
    pub wait: Duration,
}

impl Submitter {
    /// Returns the transport's name for the report's `through` field.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Http(_, Version::HTTP_2) => "http2",
            Self::Http(..) => "http",
            Self::Links(_) => "links",
        }
    }

    /// Returns the submitter for client number `index`. HTTP clients are spread over the nodes round-robin.
    #[must_use]
    pub fn pinned_to(&self, index: usize) -> Self {
        match self {
            Self::Http(client, version) => Self::Http(client.pinned_to(index), *version),
            Self::Links(client) => Self::Links(client.clone()),
        }
    }

    /// Connects in advance, so that connection setup is not counted as submit latency. Fails if the node
    /// cannot be reached or no leader is found.
    pub async fn connect(&self) -> Result<(), Failure> {
        match self {
            Self::Http(client, _) => client.send(&ApiRequest::new(&Health {})).await.map(drop),
            Self::Links(client) => {
                let mut leadership = client.leadership();
                let led = leadership.wait_for(|known| known.leader.is_some());
                match tokio::time::timeout(LEADER_TIMEOUT, led).await {
                    Ok(Ok(_)) => Ok(()),
                    Ok(Err(_)) | Err(_) => Err(Failure::Problem(Problem::new(
                        Code::Unavailable,
                        "none of --nodes knows the leader",
                    ))),
                }
            }
        }
    }

    /// Like [`Self::connect`], for all clients of a stage.
    pub async fn connect_clients(&self, clients: usize) -> Result<Vec<ConnectedSubmitter>, Failure> {
        let is_http2 = matches!(self, Self::Http(_, Version::HTTP_2));
        let connections = if is_http2 { clients.min(HTTP2_CONNECTIONS) } else { clients };
        let mut all =
            try_join_all((0..connections).map(|index| self.pinned_to(index).into_connected())).await?;
        for index in connections..clients {
            all.push(all[index % connections].share());
        }
        Ok(all)
    }

    async fn into_connected(self) -> Result<ConnectedSubmitter, Failure> {
        match &self {
            Self::Http(client, version) if client.addr().starts_with("http://") => {
                let opened = Connection::open(client, *version).await.map(ConnectedSubmitter::Direct);
                opened.map_err(|error| Failure::Unreachable {
                    tried: format!("{} ({error})", client.addr()),
                    tls_errors: Vec::new(),
                })
            }
            Self::Http(client, Version::HTTP_2) => Err(Failure::InvalidAddress {
                addr: client.addr().to_owned(),
                source: "--http2 does not support HTTPS".into(),
            }),
            Self::Http(..) | Self::Links(_) => {
                self.connect().await?;
                Ok(ConnectedSubmitter::Pooled(self))
            }
        }
    }

    pub async fn submit(&self, keyed: &KeyedSubmit) -> Result<RunId, SubmitError> {
        match self {
            Self::Http(client, _) => submit_over_http(client, keyed).await,
            Self::Links(client) => submit_over_links(client, keyed).await,
        }
    }

    pub async fn cancel(&self, run: RunId) -> Result<(), Failure> {
        match self {
            Self::Http(client, _) => {
                client.call(&CancelRun { run: run.to_string(), force: None }).await.map(drop)
            }
            Self::Links(client) => {
                let committed = client
                    .propose(state_machine::CancelRun { run, force: false }.into())
                    .await
                    .map_err(|e| Failure::Problem(api::IntoProblem::into_problem(e)))?;
                committed.accepted().map(drop).map_err(|refusal| Failure::Problem(refusal.into()))
            }
        }
    }

    #[must_use]
    pub fn to_failure(&self, refused: SubmitError) -> Failure {
        match self {
            Self::Http(client, _) => client.bad_answer(refused.description),
            Self::Links(_) => Failure::Problem(Problem::new(Code::OutcomeUnknown, refused.description)),
        }
    }
}

async fn submit_over_links(client: &raft_store::Client, keyed: &KeyedSubmit) -> Result<RunId, SubmitError> {
    let run = NewRun { id: RunId::from_parts(api::now(), rand::random()), ..(*keyed.run).clone() };
    let command = Command::from(state_machine::SubmitRun {
        digest: Sha256::digest(&keyed.body).into(),
        key: keyed.key.clone(),
        sender: "bench".to_owned(),
        run,
        max_open_jobs: MAX_OPEN_JOBS,
    });
    let refused =
        |description: String, outcome_unknown, wait| SubmitError { description, outcome_unknown, wait };
    match client.propose(command).await {
        Ok(committed) => match committed.reply {
            Reply::Run { id, .. } => Ok(id),
            Reply::Refused(refusal) => Err(refused(refusal.to_string(), false, RETRY_DELAY)),
            _ => Err(refused("an answer that makes no sense".to_owned(), true, RETRY_DELAY)),
        },
        // Retry without a delay, because `propose` has already waited for a leader. The exception is a denied
        // proposal.
        Err(error) => {
            let outcome_unknown = error == raft_store::ProposeError::Unknown;
            let wait = if matches!(error, raft_store::ProposeError::Denied { .. }) {
                RETRY_DELAY
            } else {
                Duration::ZERO
            };
            Err(refused(error.to_string(), outcome_unknown, wait))
        }
    }
}

async fn submit_over_http(client: &Client, keyed: &KeyedSubmit) -> Result<RunId, SubmitError> {
    let request =
        ApiRequest::with_encoded_body(&SubmitRun {}, keyed.body.clone()).idempotency_key(keyed.key.clone());
    let response = client.send_unchecked(&request).await.map_err(|_| no_answer())?;
    let status = response.status();
    let headers = response.headers().clone();
    read_answer(status, &headers, &response.bytes().await.map_err(|_| no_answer())?)
}

fn no_answer() -> SubmitError {
    SubmitError { description: "no answer".to_owned(), outcome_unknown: true, wait: RETRY_DELAY }
}

fn read_answer(status: StatusCode, headers: &HeaderMap, body: &[u8]) -> Result<RunId, SubmitError> {
    if !status.is_success() {
        return Err(read_error(status, headers, body));
    }
    let id = serde_json::from_slice::<CreatedRun>(body).ok().and_then(|created| created.id.parse().ok());
    id.ok_or_else(|| SubmitError { description: "an answer that makes no sense".to_owned(), ..no_answer() })
}

fn read_error(status: StatusCode, headers: &HeaderMap, body: &[u8]) -> SubmitError {
    let after = headers.get(header::RETRY_AFTER).and_then(|value| value.to_str().ok());
    let wait = after.and_then(|text| text.parse().ok()).map_or(RETRY_DELAY, Duration::from_secs);
    let code = serde_json::from_slice::<Problem>(body).ok().map(|problem| problem.code);
    let name = code.and_then(|code| Some(serde_json::to_value(code).ok()?.as_str()?.to_owned()));
    let description = format!("{} {}", status.as_u16(), name.as_deref().unwrap_or("without a code"));
    // Any error code not listed here guarantees that no run was created.
    SubmitError {
        description,
        outcome_unknown: matches!(code, None | Some(Code::OutcomeUnknown | Code::Internal)),
        wait,
    }
}
