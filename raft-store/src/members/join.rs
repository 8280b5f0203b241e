//! Admits new nodes. A machine without a certificate presents the secret of a join token. The token is used
//! up through the log, and a member that has the CA's key signs the node's certificate.
//!
//! The signer decides only by the replicated state: another member can ask it to sign, but not instruct it.

use std::time::Duration;

use domain::{ClusterId, Command, NodeId, NodeName, Refusal, Reply};
use links::ca::Signer;
use links::join::Conversation;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tokio::sync::mpsc;

use super::ticket::{Ticket, hash};
use super::{Ask, Members, MembersError, Told};
use crate::asked::Bearer;
use crate::connection::Connection;
use crate::store::{ProposeError, Store};
use crate::wire::{Request, Response};

/// How long a certificate is valid, in days.
const DAYS: i64 = 825;
/// How long a signing member waits for the entry that admits the node.
const SEEN: Duration = Duration::from_secs(5);
/// Timeout for the whole exchange with a member.
const CONVERSATION: Duration = Duration::from_secs(30);

/// The request of a machine that wants to join.
#[derive(Serialize, Deserialize)]
struct Knock {
    secret: String,
    node: NodeId,
    name: String,
    cluster_addr: String,
    csr_pem: String,
}

/// The reply to it.
#[derive(Debug, Serialize, Deserialize)]
enum Heard {
    In(Papers),
    /// Refused with this token, or for this node.
    Refused(String),
    /// May succeed later, or at another member.
    Later(String),
}

/// What an admitted node receives.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Papers {
    pub cluster: ClusterId,
    /// In PEM.
    pub certificate: String,
    /// The certificates of the CA, in PEM.
    pub ca: String,
}

#[derive(Debug, Clone)]
pub struct Newcomer {
    /// From the node's own data directory.
    pub node: NodeId,
    pub name: NodeName,
    /// The address of its cluster port.
    pub cluster_addr: String,
    /// Must be the same each time the node asks.
    pub csr_pem: String,
}

#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    #[error("the cluster refused this node: {0}")]
    Refused(String),
    /// No member could be asked, or none could decide.
    #[error("no member could admit this node: {0}; run the same command again")]
    Unavailable(String),
}

impl Ticket {
    /// Asks the members in the token, one after the other. The same request gets the same answer, so an
    /// interrupted join can be repeated.
    pub async fn join(&self, newcomer: &Newcomer) -> Result<Papers, JoinError> {
        let mut tried = Vec::new();
        for addr in &self.addrs {
            match self.ask(addr, newcomer).await {
                Ok(Heard::In(papers)) => return Ok(papers),
                Ok(Heard::Refused(why)) => return Err(JoinError::Refused(why)),
                Ok(Heard::Later(why)) => tried.push(format!("{addr}: {why}")),
                Err(why) => tried.push(why),
            }
        }
        Err(JoinError::Unavailable(tried.join("; ")))
    }

    async fn ask(&self, addr: &str, newcomer: &Newcomer) -> Result<Heard, String> {
        let words = |error: links::Error| error.to_string();
        let mut talk = links::join::dial(addr, self.fingerprint, CONVERSATION).await.map_err(words)?;
        let knock = Knock {
            secret: self.secret().to_owned(),
            node: newcomer.node,
            name: newcomer.name.to_string(),
            cluster_addr: newcomer.cluster_addr.clone(),
            csr_pem: newcomer.csr_pem.clone(),
        };
        let frame = codec::encode(&knock).map_err(|e| e.to_string())?;
        talk.send(&frame).await.map_err(words)?;
        let answer = talk.receive().await.map_err(words)?;
        codec::decode(&answer, links::join::MAX_FRAME).map_err(|e| format!("{addr}: {e}"))
    }
}

impl Store {
    /// Admits nodes from now on. Signs their certificates here if `signer` is given; otherwise a member that
    /// has the CA's key does.
    pub fn let_in(&self, mut strangers: mpsc::Receiver<Conversation>, signer: Option<Signer>) {
        if let Some(signer) = signer {
            // Ignore a second call: a node has the same key for its whole life.
            let _ = self.membership().signer.set(signer);
        }
        let (store, tasks, shutdown) = (self.downgrade(), self.tasks().clone(), self.shutdown_token());
        self.tasks().spawn(async move {
            while let Some(Some(talk)) = shutdown.run_until_cancelled(strangers.recv()).await {
                let (store, shutdown) = (store.clone(), shutdown.clone());
                tasks.spawn(async move {
                    let Some(store) = crate::store::upgrade(&store) else { return };
                    let remote = talk.remote();
                    let heard = shutdown.run_until_cancelled(receive(&store, talk)).await;
                    if let Some(Err(error)) = heard {
                        tracing::debug!(%remote, %error, "join request failed");
                    }
                });
            }
        });
    }
}

async fn receive(store: &Store, mut talk: Conversation) -> Result<(), links::Error> {
    let frame = talk.receive().await?;
    let remote = talk.remote();
    let heard = match codec::decode::<Knock>(&frame, links::join::MAX_FRAME) {
        Ok(knock) => answer(store, &knock).await,
        Err(error) => Heard::Refused(error.to_string()),
    };
    match &heard {
        Heard::In(_) => tracing::info!(%remote, "admitted a node"),
        Heard::Refused(why) | Heard::Later(why) => tracing::warn!(%remote, %why, "refused to admit a node"),
    }
    if let Ok(frame) = codec::encode(&heard) {
        talk.send(&frame).await?;
        talk.close().await;
    }
    Ok(())
}

async fn answer(store: &Store, knock: &Knock) -> Heard {
    let name: NodeName = match knock.name.parse() {
        Ok(name) => name,
        Err(error) => return Heard::Refused(format!("node.name: {error}")),
    };
    let token_hash = hash(&knock.secret);
    // Check first, so that an unknown token adds nothing to the log.
    if !knows(store, &token_hash) && (store.linearizable().await.is_err() || !knows(store, &token_hash)) {
        return match store.leadership().borrow().leader {
            Some(_) => Heard::Refused(
                "unknown token: it was revoked, expired more than a day ago, or belongs to another \
                 cluster; `troupe token create NAME --right join` creates one"
                    .to_owned(),
            ),
            None => Heard::Later("this member has no leader at the moment".to_owned()),
        };
    }
    // Check before the node is admitted: a request that nobody can sign would leave behind a member that
    // never comes.
    if let Err(error) = links::ca::check_request(&knock.csr_pem) {
        return Heard::Refused(error.to_string());
    }
    let request = Sha256::digest(&knock.csr_pem).into();
    let cluster_addr = knock.cluster_addr.clone();
    let join = Command::Join { token_hash, node: knock.node, name: name.clone(), cluster_addr, request };
    let index = match store.propose_as(Some(Bearer::new(&knock.secret)), join).await {
        Ok(committed) => match committed.reply {
            Reply::Refused(refusal) => return Heard::Refused(words(&refusal, &name)),
            _ => committed.index,
        },
        Err(ProposeError::TooLarge { size, limit }) => {
            return Heard::Refused(format!("request too large: {size} bytes, the limit is {limit}"));
        }
        Err(error) => return Heard::Later(error.to_string()),
    };
    let mut applied = store.applied();
    if tokio::time::timeout(SEEN, applied.wait_for(|now| *now >= index)).await.is_err() {
        return Heard::Later("this member is behind; run the same command again".to_owned());
    }
    let Some(cluster) = store.state().cluster else {
        return Heard::Later("the cluster is still being formed".to_owned());
    };
    match store.membership().have_signed(knock.node, &knock.csr_pem).await {
        Ok((certificate, ca)) => Heard::In(Papers { cluster, certificate, ca }),
        Err(why) => Heard::Later(why),
    }
}

fn knows(store: &Store, hash: &[u8; 32]) -> bool {
    store.state().join_tokens.iter().any(|(_, token)| token.hash == *hash)
}

/// Adds to a refusal what the person can do.
fn words(refusal: &Refusal, name: &NodeName) -> String {
    let what = match refusal {
        Refusal::NameTaken { .. } => format!("`troupe cluster remove {name}` does that"),
        Refusal::WrongState { what, .. } if what.starts_with("join token") => {
            "`troupe token create NAME --right join` makes a new one".to_owned()
        }
        Refusal::WrongState { .. } => "empty this node's data directory, so that it is a new node".to_owned(),
        _ => return refusal.to_string(),
    };
    format!("{refusal}; {what}")
}

impl Members {
    /// Returns the certificate of an admitted node and the CA's certificates. Signs here if possible;
    /// otherwise asks the other members in turn.
    async fn have_signed(&self, node: NodeId, csr_pem: &str) -> Result<(String, String), String> {
        if self.signer.get().is_some() {
            return self.sign(node, csr_pem).await.map_err(|e| e.to_string());
        }
        let metrics = self.metrics();
        let others = metrics.membership_config.nodes().filter(|(id, _)| **id != self.id());
        let mut tried = Vec::new();
        for (id, address) in others {
            let mut connection = Connection::new(self.caller.clone(), *id, address.clone());
            let ask = Request::Members(Ask::Sign { node, csr_pem: csr_pem.to_owned() });
            match connection.call(&ask, SEEN * 2).await {
                Ok(Response::Members(Told::Signed { certificate, ca })) => return Ok((certificate, ca)),
                Ok(Response::Members(Told::Failed(error))) => {
                    tried.push(format!("{}: {error}", address.name))
                }
                Ok(_) | Err(_) => tried.push(format!("{}: no answer", address.name)),
            }
        }
        Err(format!(
            "cannot reach a member that has the CA's key: set cluster.ca_key on one and restart it; the \
             token stays good for this node ({})",
            tried.join(", ")
        ))
    }

    /// Signs a certificate, but only if the state has admitted the node with exactly this request.
    pub(super) async fn sign(&self, node: NodeId, csr_pem: &str) -> Result<(String, String), MembersError> {
        let refused =
            |why: String| MembersError::Refused { what: "cannot sign the certificate".to_owned(), why };
        let signer = self.signer.get().ok_or_else(|| refused("cluster.ca_key is not set here".to_owned()))?;
        let request: [u8; 32] = Sha256::digest(csr_pem).into();
        let (mut applied, view) = (self.view.index(), &self.view);
        let admitted = || view.current().state.admitted.get(&node).cloned();
        let seen = applied.wait_for(|_| admitted().is_some_and(|admission| admission.request == request));
        if tokio::time::timeout(SEEN, seen).await.is_err() {
            return Err(refused(format!("node {node} was not admitted with this request")));
        }
        let admission = admitted().ok_or_else(|| refused(format!("node {node} was removed")))?;
        let name =
            admission.name.as_str().parse().map_err(|e: links::InvalidPeerName| refused(e.to_string()))?;
        let certificate = signer.sign(csr_pem, &name, DAYS).map_err(|e| refused(e.to_string()))?;
        Ok((certificate, signer.bundle().to_owned()))
    }
}

#[cfg(test)]
mod tests;
