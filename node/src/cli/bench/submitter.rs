//! Sends a benchmark's submits, either over the HTTP API or directly to the cluster port, as a node does when
//! it forwards a request. Both ways use the same API token.

use std::path::PathBuf;
use std::time::Duration;

use domain::{Command, NewRun, Reply, RunId};
use reqwest::{Response, StatusCode, header};
use sha2::{Digest, Sha256};

use super::workload::KeyedSubmit;
use crate::cli::client::ApiRequest;
use crate::cli::{Client, Failure};
use api::dto::CreatedRun;
use api::operations::probes::Health;
use api::operations::runs::{CancelRun, SubmitRun};
use api::{Code, Problem};

/// Delay after a refused submit, unless the response has a `Retry-After` header.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Time limit for finding a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// The queue limit for submits to the cluster port. Set so high that a benchmark never reaches it.
const MAX_OPEN_JOBS: u32 = 10_000_000;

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
        let (ca, cert, key) = (self.ca.clone(), self.cert.clone(), self.key.clone());
        let identity = transport::Identity::load(transport::Files { ca, cert, key })?;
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
    /// Submits over the HTTP API, with one connection for each client.
    Http(Client),
    /// Submits to the cluster port. All clients share the connections, and their submits are batched.
    Links(raft_store::Client),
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
            Self::Http(_) => "http",
            Self::Links(_) => "links",
        }
    }

    /// Returns the submitter for client number `index`. HTTP clients are spread over the nodes round-robin.
    #[must_use]
    pub fn pinned_to(&self, index: usize) -> Self {
        match self {
            Self::Http(client) => Self::Http(client.pinned_to(index)),
            Self::Links(client) => Self::Links(client.clone()),
        }
    }

    /// Connects in advance, so that connection setup is not counted as submit latency. Fails if the node
    /// cannot be reached or no leader is found.
    pub async fn connect(&self) -> Result<(), Failure> {
        match self {
            Self::Http(client) => client.send(&ApiRequest::new(&Health {})).await.map(drop),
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

    pub async fn submit(&self, keyed: &KeyedSubmit) -> Result<RunId, SubmitError> {
        match self {
            Self::Http(client) => submit_over_http(client, keyed).await,
            Self::Links(client) => submit_over_links(client, keyed).await,
        }
    }

    pub async fn cancel(&self, run: RunId) -> Result<(), Failure> {
        match self {
            Self::Http(client) => {
                client.call(&CancelRun { run: run.to_string(), force: None }).await.map(drop)
            }
            Self::Links(client) => {
                let committed = client
                    .propose(domain::CancelRun { run, force: false }.into())
                    .await
                    .map_err(|e| Failure::Problem(e.into()))?;
                committed.accepted().map(drop).map_err(|refusal| Failure::Problem(refusal.into()))
            }
        }
    }

    #[must_use]
    pub fn to_failure(&self, refused: SubmitError) -> Failure {
        match self {
            Self::Http(client) => client.bad_answer(refused.description),
            Self::Links(_) => Failure::Problem(Problem::new(Code::OutcomeUnknown, refused.description)),
        }
    }
}

async fn submit_over_links(client: &raft_store::Client, keyed: &KeyedSubmit) -> Result<RunId, SubmitError> {
    let run = NewRun { id: RunId::from_parts(api::now(), rand::random()), ..(*keyed.run).clone() };
    let command = Command::from(domain::SubmitRun {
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
    let no_answer = |failure: &Failure| {
        let description = match failure {
            Failure::Unreachable { .. } | Failure::ConnectionBroken { .. } => "no answer",
            _ => "an answer that makes no sense",
        };
        SubmitError { description: description.to_owned(), outcome_unknown: true, wait: RETRY_DELAY }
    };
    let request =
        ApiRequest::with_encoded_body(&SubmitRun {}, keyed.body.clone()).idempotency_key(keyed.key.clone());
    let response = client.send_unchecked(&request).await.map_err(|failure| no_answer(&failure))?;
    let status = response.status();
    if !status.is_success() {
        return Err(read_error(status, response).await);
    }
    let created: CreatedRun =
        client.read(response).await.and_then(|reply| reply.parse()).map_err(|failure| no_answer(&failure))?;
    created.id.parse().map_err(|_| no_answer(&client.bad_answer(created.id)))
}

async fn read_error(status: StatusCode, response: Response) -> SubmitError {
    let after = response.headers().get(header::RETRY_AFTER).and_then(|value| value.to_str().ok());
    let wait = after.and_then(|text| text.parse().ok()).map_or(RETRY_DELAY, Duration::from_secs);
    let code = response.json::<Problem>().await.ok().map(|problem| problem.code);
    let name = code.and_then(|code| Some(serde_json::to_value(code).ok()?.as_str()?.to_owned()));
    let description = format!("{} {}", status.as_u16(), name.as_deref().unwrap_or("without a code"));
    // Any error code not listed here guarantees that no run was created.
    SubmitError {
        description,
        outcome_unknown: matches!(code, None | Some(Code::OutcomeUnknown | Code::Internal)),
        wait,
    }
}
