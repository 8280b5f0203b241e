//! Admits new nodes. A machine without a certificate presents a join token's secret. A log entry marks the
//! token as used, and a member that has the CA's key signs the node's certificate.
//!
//! The signing member trusts only the replicated state, so another member cannot make it sign for a node that
//! was not admitted.
//!
//! The joining machine's side is [`JoinTicket::join`]. The member's side begins at [`Store::accept_joins`].
//!
//! A new node is a *peer*, which becomes a member of Raft and may get the cluster's keys, or a *worker*,
//! which only runs jobs. The token decides which.

use std::sync::Arc;
use std::time::Duration;

use domain::{ClusterId, LogIndex, NodeId, NodeName, Refusal, Reply, SinceFormat};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use state_machine::Command;
use tokio::sync::mpsc;
use transport::ca::{CERTIFICATE_DAYS, Signer};
use transport::join::JoinConnection;

use super::join_token::{JoinTicket, hash};
use super::{Members, MembersError, MembersReply, MembersRequest};
use crate::authorization::Bearer;
use crate::connection::Connection;
use crate::outcome::ProposeError;
use crate::store::Store;
use crate::wire::{Request, Response};
use clock::Clock as _;

/// How long a member waits to apply the log entry that admits the joining node.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a joining machine waits for one member, from connecting to the reply.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);

/// A [`JoiningNode`] and its token's secret, as they are sent to a member.
#[derive(Serialize, Deserialize)]
pub struct JoinRequest {
    pub secret: String,
    pub node: NodeId,
    pub name: String,
    pub cluster_addr: String,
    pub csr_pem: String,
    pub wants_keys: SinceFormat<3, bool>,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum JoinReply {
    Admitted(JoinCredentials),
    /// The token or the node was rejected, so retrying cannot help.
    Refused(String),
    /// A temporary failure. The request may succeed later or at another member.
    TryAgain(String),
}

/// What an admitted node receives.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinCredentials {
    pub cluster: ClusterId,
    /// The node's new certificate, in PEM format.
    pub certificate: String,
    /// The CA's certificates, in PEM format.
    pub ca: String,
    /// Only for a node that has asked for them.
    pub keys: SinceFormat<3, Option<ClusterKeys>>,
    /// Always true. Only a joining peer of 0.6 reads it.
    pub slots_follow_machine: SinceFormat<5, bool>,
}

/// What a peer needs besides its certificate. Each is the text of a file.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterKeys {
    pub ca_key: String,
    pub secret_keys: String,
    /// The settings that all nodes share, in TOML. They may contain passwords.
    pub settings: String,
}

/// Debug output must not contain the keys.
impl std::fmt::Debug for ClusterKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ClusterKeys")
    }
}

/// Reads this node's keys, or says why it hands out none.
pub type KeySource = Arc<dyn Fn() -> Result<ClusterKeys, String> + Send + Sync>;

/// What a machine tells a member in order to join.
#[derive(Debug, Clone)]
pub struct JoiningNode {
    /// The id stored in the node's data directory.
    pub node: NodeId,
    pub name: NodeName,
    /// The address of the node's cluster port, as `host:port`. Empty for a worker.
    pub cluster_addr: String,
    /// The certificate signing request. A repeated join must send the same request.
    pub csr_pem: String,
    /// Whether the reply should include the [`ClusterKeys`].
    pub wants_keys: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    #[error("the cluster refused this node: {0}")]
    Refused(String),
    /// Every member was unreachable or reported a temporary failure.
    #[error("no member could admit this node: {0}; run the same command again")]
    Unavailable(String),
}

/// Why a member gave no reply to a join request.
#[derive(Debug, thiserror::Error)]
enum AskError {
    #[error(transparent)]
    Transport(#[from] transport::Error),
    #[error(transparent)]
    Encode(codec::Error),
    #[error("{addr}: {error}")]
    Decode { addr: String, error: codec::Error },
}

/// Why an admitted node gets no certificate.
#[derive(Debug, thiserror::Error)]
pub enum CertificateError {
    /// This member has the CA's key, but has not signed.
    #[error(transparent)]
    Signing(MembersError),
    /// `failures` has the name of each other member with its error, or with None if it did not answer.
    #[error(
        "cannot reach a member that has the CA's key: set cluster.ca_key on one and restart it; the token stays \
         good for this node ({})",
        list_failures(failures)
    )]
    NoSigner { failures: Vec<(String, Option<MembersError>)> },
}

fn list_failures(failures: &[(String, Option<MembersError>)]) -> String {
    let lines = failures.iter().map(|(name, error)| match error {
        Some(error) => format!("{name}: {error}"),
        None => format!("{name}: no answer"),
    });
    Vec::from_iter(lines).join(", ")
}

impl JoinTicket {
    /// Asks the token's members in turn to admit the node. The request is idempotent, so an interrupted join
    /// can be repeated.
    pub async fn join(&self, node: &JoiningNode) -> Result<JoinCredentials, JoinError> {
        let mut failures = Vec::new();
        for addr in &self.addrs {
            match self.ask(addr, node).await {
                Ok(JoinReply::Admitted(credentials)) => return Ok(credentials),
                Ok(JoinReply::Refused(why)) => return Err(JoinError::Refused(why)),
                Ok(JoinReply::TryAgain(why)) => failures.push(format!("{addr}: {why}")),
                Err(error) => failures.push(error.to_string()),
            }
        }
        Err(JoinError::Unavailable(failures.join("; ")))
    }

    async fn ask(&self, addr: &str, node: &JoiningNode) -> Result<JoinReply, AskError> {
        let mut connection = transport::join::dial(addr, self.fingerprint, JOIN_TIMEOUT).await?;

        let request = JoinRequest {
            secret: self.secret().to_owned(),
            node: node.node,
            name: node.name.to_string(),
            cluster_addr: node.cluster_addr.clone(),
            csr_pem: node.csr_pem.clone(),
            wants_keys: node.wants_keys.into(),
        };

        let frame = codec::encode(&request).map_err(AskError::Encode)?;
        connection.send(&frame).await?;

        let answer = connection.receive().await?;
        codec::decode(&answer, transport::join::MAX_FRAME)
            .map_err(|error| AskError::Decode { addr: addr.to_owned(), error })
    }
}

impl Store {
    /// Issues a new certificate to a worker, for the request with which it joined. Returns that certificate
    /// and the CA's.
    pub async fn renew_certificate(
        &self,
        worker: NodeId,
        csr_pem: &str,
    ) -> Result<(String, String), CertificateError> {
        self.membership().obtain_certificate(worker, csr_pem).await
    }

    /// Starts serving join requests. If `signer` is None, certificates are signed by another member that has
    /// the CA's key.
    pub fn accept_joins(
        &self,
        mut connections: mpsc::Receiver<JoinConnection>,
        signer: Option<Signer>,
        keys: KeySource,
    ) {
        if let Some(signer) = signer {
            let clock = self.clock();
            let now = move || std::time::UNIX_EPOCH + Duration::from_millis(clock.now().0);
            // If this is called twice, keep the first signer. It cannot be out of date, because it reads its
            // files again for each certificate.
            let _ = self.membership().signer.set(signer.with_clock(now));
        }

        let weak_store = self.downgrade();
        let tasks = self.tasks().clone();
        let shutdown = self.shutdown_token();
        self.tasks().spawn(async move {
            while let Some(Some(connection)) = shutdown.run_until_cancelled(connections.recv()).await {
                let weak_store = weak_store.clone();
                let shutdown = shutdown.clone();
                let keys = Arc::clone(&keys);
                tasks.spawn(async move {
                    let Some(store) = crate::store::upgrade(&weak_store) else { return };
                    let remote = connection.remote();
                    let reply = shutdown.run_until_cancelled(serve(&store, connection, &keys)).await;
                    if let Some(Err(error)) = reply {
                        tracing::debug!(%remote, %error, "join request failed");
                    }
                });
            }
        });
    }
}

/// Reads one join request from the connection, and replies to it.
async fn serve(
    store: &Store,
    mut connection: JoinConnection,
    keys: &KeySource,
) -> Result<(), transport::Error> {
    let frame = connection.receive().await?;
    let remote = connection.remote();
    let reply = match codec::decode::<JoinRequest>(&frame, transport::join::MAX_FRAME) {
        Ok(request) => match admit(store, &request, keys).await {
            Ok(credentials) => JoinReply::Admitted(credentials),
            Err(NotAdmitted::Refused(why)) => JoinReply::Refused(why),
            Err(NotAdmitted::TryAgain(why)) => JoinReply::TryAgain(why),
        },
        Err(error) => JoinReply::Refused(error.to_string()),
    };

    match &reply {
        JoinReply::Admitted(_) => tracing::info!(%remote, "admitted a node"),
        JoinReply::Refused(why) | JoinReply::TryAgain(why) => {
            tracing::warn!(%remote, %why, "refused to admit a node")
        }
    }

    if let Ok(frame) = codec::encode(&reply) {
        connection.send(&frame).await?;
        connection.close().await;
    }
    Ok(())
}

/// The ways in which a join fails. Each becomes the [`JoinReply`] of the same name.
enum NotAdmitted {
    Refused(String),
    TryAgain(String),
}

/// Checks the request, commits the node's admission, and gets its certificate.
async fn admit(
    store: &Store,
    request: &JoinRequest,
    read_keys: &KeySource,
) -> Result<JoinCredentials, NotAdmitted> {
    let name: NodeName =
        request.name.parse().map_err(|error| NotAdmitted::Refused(format!("node.name: {error}")))?;
    let is_worker = token_admits_workers(store, request).await?;
    check_request(store, request, &name, is_worker)?;

    // Read the keys before the token is used up. If that fails, the token is still good at another member.
    let keys = if *request.wants_keys { Some(read_keys().map_err(NotAdmitted::TryAgain)?) } else { None };

    let index = commit_admission(store, request, name).await?;
    let mut applied = store.applied();
    if tokio::time::timeout(APPLY_TIMEOUT, applied.wait_for(|now| *now >= index)).await.is_err() {
        return Err(NotAdmitted::TryAgain("this member is behind; run the same command again".to_owned()));
    }

    let Some(cluster) = store.state().cluster else {
        return Err(NotAdmitted::TryAgain("the cluster is still being formed".to_owned()));
    };

    let signed = store.membership().obtain_certificate(request.node, &request.csr_pem).await;
    let (certificate, ca) = signed.map_err(|error| NotAdmitted::TryAgain(error.to_string()))?;
    Ok(JoinCredentials { cluster, certificate, ca, keys: keys.into(), slots_follow_machine: true.into() })
}

/// Returns true if the request's token is for workers, and false if it is for peers. Fails if the token is
/// unknown, so that such requests are never proposed and cannot grow the log.
async fn token_admits_workers(store: &Store, request: &JoinRequest) -> Result<bool, NotAdmitted> {
    let token_hash = hash(&request.secret);
    let mut is_worker = store.state().admits_workers(&token_hash);
    // The token may be so new that this member has not applied it yet.
    if is_worker.is_none() && store.linearizable().await.is_ok() {
        is_worker = store.state().admits_workers(&token_hash);
    }

    is_worker.ok_or_else(|| match store.leadership().borrow().leader {
        Some(_) => NotAdmitted::Refused(format!(
            "unknown token: it was revoked, expired more than a day ago, or belongs to another \
             cluster; {}",
            new_token_hint(request)
        )),
        None => NotAdmitted::TryAgain("this member has no leader at the moment".to_owned()),
    })
}

/// Makes the checks that the state machine cannot make when it applies the admission.
fn check_request(
    store: &Store,
    request: &JoinRequest,
    name: &NodeName,
    is_worker: bool,
) -> Result<(), NotAdmitted> {
    if is_worker {
        let asks_as_peer = *request.wants_keys || !request.cluster_addr.is_empty();
        if asks_as_peer {
            return Err(NotAdmitted::Refused("this token admits only workers".to_owned()));
        }

        // Look in Raft's membership, because a peer that has founded the cluster is listed there before it
        // registers in the replicated state.
        let peers = store.known_members();
        if peers.iter().any(|peer| peer.id == request.node || peer.name == name.as_str()) {
            return Err(NotAdmitted::Refused(format!(
                "a peer has the name {name} or this id; give this worker another name with --name"
            )));
        }
    }

    // Without this check, the cluster could admit a node that can never get a certificate.
    transport::ca::check_request(&request.csr_pem)
        .map_err(|error| NotAdmitted::Refused(error.to_string()))?;

    // A used token may repeat an interrupted join. But once the node has started, it has no need for the keys
    // again.
    if *request.wants_keys && store.state().nodes.contains(&request.node) {
        return Err(NotAdmitted::Refused("this node has joined already".to_owned()));
    }
    Ok(())
}

/// Proposes the entry that admits the node and uses up its token. Returns the entry's index.
async fn commit_admission(
    store: &Store,
    request: &JoinRequest,
    name: NodeName,
) -> Result<LogIndex, NotAdmitted> {
    let join = Command::from(state_machine::Join {
        token_hash: hash(&request.secret),
        node: request.node,
        name,
        cluster_addr: request.cluster_addr.clone(),
        request: Sha256::digest(&request.csr_pem).into(),
    });

    match store.propose_as(Some(Bearer::new(&request.secret)), join).await {
        Ok(committed) => match committed.reply {
            Reply::Refused(refusal) => Err(NotAdmitted::Refused(describe_refusal(&refusal, request))),
            _ => Ok(committed.index),
        },
        Err(ProposeError::TooLarge { size, limit }) => {
            Err(NotAdmitted::Refused(format!("request too large: {size} bytes, the limit is {limit}")))
        }
        Err(error) => Err(NotAdmitted::TryAgain(error.to_string())),
    }
}

/// Says how to get a new token. A worker must not be told to get a peer's token, with which it would receive
/// all keys.
fn new_token_hint(request: &JoinRequest) -> String {
    let asks_as_worker = request.cluster_addr.is_empty();
    let right = if asks_as_worker { "worker" } else { "join" };
    format!("`troupe token create NAME --right {right}` makes a new one")
}

/// Formats a refusal, with a hint on how to resolve it where one is known.
fn describe_refusal(refusal: &Refusal, request: &JoinRequest) -> String {
    let name = &request.name;
    let hint = match refusal {
        Refusal::NameTaken { .. } => {
            return format!(
                "the name {name} is taken; give this node another name with --name or node.name. If it replaces that node, first run `troupe cluster remove {name}`"
            );
        }
        Refusal::WrongState { what, .. } if what.starts_with("join token") => new_token_hint(request),
        Refusal::WrongState { .. } => "empty this node's data directory, so that it is a new node".to_owned(),
        _ => return refusal.to_string(),
    };
    format!("{refusal}; {hint}")
}

impl Members {
    /// Returns the certificate of an admitted node and the CA's certificates. Signs here if possible;
    /// otherwise asks the other members in turn.
    async fn obtain_certificate(
        &self,
        node: NodeId,
        csr_pem: &str,
    ) -> Result<(String, String), CertificateError> {
        if self.signer.get().is_some() {
            return self.sign(node, csr_pem).await.map_err(CertificateError::Signing);
        }

        let metrics = self.metrics();
        let others = metrics.membership_config.nodes().filter(|(id, _)| **id != self.id());
        let mut failures = Vec::new();
        for (id, address) in others {
            let mut connection = Connection::new(self.connector.clone(), *id, address.clone());
            let request = Request::Members(MembersRequest::Sign { node, csr_pem: csr_pem.to_owned() });
            // The other member may itself wait for `APPLY_TIMEOUT` before it signs.
            match connection.call(&request, APPLY_TIMEOUT * 2).await {
                Ok(Response::Members(MembersReply::Signed { certificate, ca })) => {
                    return Ok((certificate, ca));
                }
                Ok(Response::Members(MembersReply::Failed(error))) => {
                    failures.push((address.name.clone(), Some(error)))
                }
                Ok(_) | Err(_) => failures.push((address.name.clone(), None)),
            }
        }

        Err(CertificateError::NoSigner { failures })
    }

    /// Signs a certificate, but only if the state has admitted the node with exactly this request.
    pub(crate) async fn sign(&self, node: NodeId, csr_pem: &str) -> Result<(String, String), MembersError> {
        let refused =
            |why: String| MembersError::Refused { what: "cannot sign the certificate".to_owned(), why };
        let signer = self.signer.get().ok_or_else(|| refused("cluster.ca_key is not set here".to_owned()))?;
        let signer = signer.reload().map_err(|error| refused(error.to_string()))?;

        // Wait for the admission: the member that asks for the signature may have applied that entry sooner
        // than this node.
        let request_hash: [u8; 32] = Sha256::digest(csr_pem).into();
        let mut applied = self.view.index();
        let admitted = || self.find_admitted(node, request_hash);
        if tokio::time::timeout(APPLY_TIMEOUT, applied.wait_for(|_| admitted().is_some())).await.is_err() {
            return Err(refused(format!("node {node} was not admitted with this request")));
        }
        let subject = admitted().ok_or_else(|| refused(format!("node {node} was removed")))?;

        let name =
            subject.name.parse().map_err(|error: transport::InvalidPeerName| refused(error.to_string()))?;
        let signed = if subject.is_worker {
            signer.sign_worker(csr_pem, &name)
        } else {
            signer.sign(csr_pem, &name, CERTIFICATE_DAYS)
        };
        let certificate = signed.map_err(|error| refused(error.to_string()))?;
        Ok((certificate, signer.bundle().to_owned()))
    }

    /// Finds the worker or peer that the state has admitted with this certificate request.
    fn find_admitted(&self, node: NodeId, request_hash: [u8; 32]) -> Option<CertificateSubject> {
        let state = &self.view.current().state;
        if state.workers.get(&node).is_some_and(|worker| worker.request == request_hash) {
            // A worker's certificate names its id, so it is of no use to a later worker of the same name.
            return Some(CertificateSubject { name: node.to_string(), is_worker: true });
        }

        let peer = state.admitted.get(&node).filter(|peer| peer.request == request_hash)?;
        Some(CertificateSubject { name: peer.name.to_string(), is_worker: false })
    }
}

/// Whom a certificate is for.
struct CertificateSubject {
    name: String,
    is_worker: bool,
}
