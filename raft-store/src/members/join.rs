//! Admits new nodes. A machine without a certificate presents a join token's secret. A log entry marks the
//! token as used, and a member that has the CA's key signs the node's certificate.
//!
//! The signing member trusts only the replicated state, so another member cannot make it sign for a node that
//! was not admitted.

use std::sync::Arc;
use std::time::Duration;

use domain::{ClusterId, NewDefault, NodeId, NodeName, Refusal, Reply, SinceFormat};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use state_machine::Command;
use tokio::sync::mpsc;
use transport::ca::{CERTIFICATE_DAYS, Signer};
use transport::join::JoinConnection;

use super::join_token::{JoinTicket, hash};
use super::{Members, MembersError, MembersReply, MembersRequest};
use crate::authorization::Bearer;
use crate::clock::Clock as _;
use crate::connection::Connection;
use crate::outcome::ProposeError;
use crate::store::Store;
use crate::wire::{Request, Response};

/// How long a member waits to apply the log entry that admits the joining node.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a joining machine waits for one member, from connecting to the reply.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);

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
    /// Whether the cluster has [`NewDefault::SlotsFollowMachine`]. Only for a peer, which starts before it has the
    /// cluster's state. A worker may be of a release that cannot read this field.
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

#[derive(Debug, Clone)]
pub struct JoiningNode {
    /// The id stored in the node's data directory.
    pub node: NodeId,
    pub name: NodeName,
    /// The address of the node's cluster port, as `host:port`. Empty for a worker.
    pub cluster_addr: String,
    /// The certificate signing request. A repeated join must send the same request.
    pub csr_pem: String,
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
    pub async fn join(&self, newcomer: &JoiningNode) -> Result<JoinCredentials, JoinError> {
        let mut failures = Vec::new();
        for addr in &self.addrs {
            match self.ask(addr, newcomer).await {
                Ok(JoinReply::Admitted(papers)) => return Ok(papers),
                Ok(JoinReply::Refused(why)) => return Err(JoinError::Refused(why)),
                Ok(JoinReply::TryAgain(why)) => failures.push(format!("{addr}: {why}")),
                Err(error) => failures.push(error.to_string()),
            }
        }
        Err(JoinError::Unavailable(failures.join("; ")))
    }

    async fn ask(&self, addr: &str, newcomer: &JoiningNode) -> Result<JoinReply, AskError> {
        let mut connection = transport::join::dial(addr, self.fingerprint, JOIN_TIMEOUT).await?;
        let join_request = JoinRequest {
            secret: self.secret().to_owned(),
            node: newcomer.node,
            name: newcomer.name.to_string(),
            cluster_addr: newcomer.cluster_addr.clone(),
            csr_pem: newcomer.csr_pem.clone(),
            wants_keys: newcomer.wants_keys.into(),
        };
        let frame = codec::encode(&join_request).map_err(AskError::Encode)?;
        connection.send(&frame).await?;
        let answer = connection.receive().await?;
        codec::decode(&answer, transport::join::MAX_FRAME)
            .map_err(|error| AskError::Decode { addr: addr.to_owned(), error })
    }
}

impl Store {
    /// Signs the request with which a worker has joined once more. Returns its certificate and the CA's.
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
        mut strangers: mpsc::Receiver<JoinConnection>,
        signer: Option<Signer>,
        keys: KeySource,
    ) {
        if let Some(signer) = signer {
            // Keep the first signer if this is called twice: its files are read again for each certificate.
            let clock = self.clock();
            let now = move || std::time::UNIX_EPOCH + Duration::from_millis(clock.now().0);
            let _ = self.membership().signer.set(signer.with_clock(now));
        }
        let store = self.downgrade();
        let tasks = self.tasks().clone();
        let shutdown = self.shutdown_token();
        self.tasks().spawn(async move {
            while let Some(Some(connection)) = shutdown.run_until_cancelled(strangers.recv()).await {
                let store = store.clone();
                let shutdown = shutdown.clone();
                let keys = Arc::clone(&keys);
                tasks.spawn(async move {
                    let Some(store) = crate::store::upgrade(&store) else { return };
                    let remote = connection.remote();
                    let reply = shutdown.run_until_cancelled(receive(&store, connection, &keys)).await;
                    if let Some(Err(error)) = reply {
                        tracing::debug!(%remote, %error, "join request failed");
                    }
                });
            }
        });
    }
}

async fn receive(
    store: &Store,
    mut connection: JoinConnection,
    keys: &KeySource,
) -> Result<(), transport::Error> {
    let frame = connection.receive().await?;
    let remote = connection.remote();
    let reply = match codec::decode::<JoinRequest>(&frame, transport::join::MAX_FRAME) {
        Ok(join_request) => answer(store, &join_request, keys).await,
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

async fn answer(store: &Store, join_request: &JoinRequest, keys: &KeySource) -> JoinReply {
    let name: NodeName = match join_request.name.parse() {
        Ok(name) => name,
        Err(error) => return JoinReply::Refused(format!("node.name: {error}")),
    };
    let token_hash = hash(&join_request.secret);
    // Check the token before proposing, so that requests with unknown tokens cannot grow the log.
    let mut is_worker = store.state().admits_workers(&token_hash);
    if is_worker.is_none() && store.linearizable().await.is_ok() {
        is_worker = store.state().admits_workers(&token_hash);
    }
    let Some(is_worker) = is_worker else {
        return match store.leadership().borrow().leader {
            Some(_) => JoinReply::Refused(format!(
                "unknown token: it was revoked, expired more than a day ago, or belongs to another \
                 cluster; {}",
                new_token_hint(join_request)
            )),
            None => JoinReply::TryAgain("this member has no leader at the moment".to_owned()),
        };
    };
    if is_worker && (*join_request.wants_keys || !join_request.cluster_addr.is_empty()) {
        return JoinReply::Refused("this token admits only workers".to_owned());
    }
    // Raft knows a founding peer before the state does.
    if is_worker
        && store.known_members().iter().any(|peer| peer.id == join_request.node || peer.name == name.as_str())
    {
        return JoinReply::Refused(format!(
            "a peer has the name {name} or this id; give this worker another name with --name"
        ));
    }
    // Validate the certificate request first. Otherwise the cluster would admit a node that can never get a
    // certificate.
    if let Err(error) = transport::ca::check_request(&join_request.csr_pem) {
        return JoinReply::Refused(error.to_string());
    }
    // A used token repeats an interrupted join. Once the node has started, nobody needs its keys again.
    if *join_request.wants_keys && store.state().nodes.contains(&join_request.node) {
        return JoinReply::Refused("this node has joined already".to_owned());
    }
    // Before the token is used up, so that it stays good for another member.
    let keys = match join_request.wants_keys.then(|| keys()).transpose() {
        Ok(keys) => keys.into(),
        Err(why) => return JoinReply::TryAgain(why),
    };
    let request = Sha256::digest(&join_request.csr_pem).into();
    let cluster_addr = join_request.cluster_addr.clone();
    let join = Command::from(state_machine::Join {
        token_hash,
        node: join_request.node,
        name: name.clone(),
        cluster_addr,
        request,
    });
    let index = match store.propose_as(Some(Bearer::new(&join_request.secret)), join).await {
        Ok(committed) => match committed.reply {
            Reply::Refused(refusal) => return JoinReply::Refused(describe_refusal(&refusal, join_request)),
            _ => committed.index,
        },
        Err(ProposeError::TooLarge { size, limit }) => {
            return JoinReply::Refused(format!("request too large: {size} bytes, the limit is {limit}"));
        }
        Err(error) => return JoinReply::TryAgain(error.to_string()),
    };
    let mut applied = store.applied();
    if tokio::time::timeout(APPLY_TIMEOUT, applied.wait_for(|now| *now >= index)).await.is_err() {
        return JoinReply::TryAgain("this member is behind; run the same command again".to_owned());
    }
    let Some(cluster) = store.state().cluster else {
        return JoinReply::TryAgain("the cluster is still being formed".to_owned());
    };
    let slots_follow_machine =
        (!is_worker && store.state().cluster_has(NewDefault::SlotsFollowMachine)).into();
    match store.membership().obtain_certificate(join_request.node, &join_request.csr_pem).await {
        Ok((certificate, ca)) => {
            JoinReply::Admitted(JoinCredentials { cluster, certificate, ca, keys, slots_follow_machine })
        }
        Err(error) => JoinReply::TryAgain(error.to_string()),
    }
}

/// A worker must not be told to get a peer's token, with which it would receive all keys.
fn new_token_hint(request: &JoinRequest) -> String {
    let right = if request.cluster_addr.is_empty() { "worker" } else { "join" };
    format!("`troupe token create NAME --right {right}` makes a new one")
}

/// Formats a refusal, with a hint on how to resolve it where one is known.
fn describe_refusal(refusal: &Refusal, request: &JoinRequest) -> String {
    let name = &request.name;
    let what = match refusal {
        Refusal::NameTaken { .. } => {
            return format!(
                "the name {name} is taken; give this node another name with --name or node.name. If it replaces that node, first run `troupe cluster remove {name}`"
            );
        }
        Refusal::WrongState { what, .. } if what.starts_with("join token") => new_token_hint(request),
        Refusal::WrongState { .. } => "empty this node's data directory, so that it is a new node".to_owned(),
        _ => return refusal.to_string(),
    };
    format!("{refusal}; {what}")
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
            let mut connection = Connection::new(self.caller.clone(), *id, address.clone());
            let ask = Request::Members(MembersRequest::Sign { node, csr_pem: csr_pem.to_owned() });
            match connection.call(&ask, APPLY_TIMEOUT * 2).await {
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
        let request: [u8; 32] = Sha256::digest(csr_pem).into();
        let mut applied = self.view.index();
        let view = &self.view;
        // A worker's certificate has its id, so it is of no use to a later worker of the same name.
        let admitted = || {
            let state = &view.current().state;
            let peer = state.admitted.get(&node).filter(|peer| peer.request == request);
            let worker = state.workers.get(&node).filter(|worker| worker.request == request);
            worker.map(|_| (node.to_string(), true)).or(peer.map(|peer| (peer.name.to_string(), false)))
        };
        if tokio::time::timeout(APPLY_TIMEOUT, applied.wait_for(|_| admitted().is_some())).await.is_err() {
            return Err(refused(format!("node {node} was not admitted with this request")));
        }
        let (name, is_worker) = admitted().ok_or_else(|| refused(format!("node {node} was removed")))?;
        let name = name.parse().map_err(|e: transport::InvalidPeerName| refused(e.to_string()))?;
        let signed = if is_worker {
            signer.sign_worker(csr_pem, &name)
        } else {
            signer.sign(csr_pem, &name, CERTIFICATE_DAYS)
        };
        let certificate = signed.map_err(|e| refused(e.to_string()))?;
        Ok((certificate, signer.bundle().to_owned()))
    }
}
