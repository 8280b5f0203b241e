//! Why a node cannot start, or must stop.

use std::path::PathBuf;

use crate::wiring;

/// An error that prevents a node from starting or forces it to stop.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Name(#[from] domain::ParseIdError),
    #[error("cannot use the data directory {}: {source} (see node.data_dir)", path.display())]
    DataDir { path: PathBuf, source: std::io::Error },
    #[error("the data directory {} is used by another process; stop it, or choose another node.data_dir", path.display())]
    Locked { path: PathBuf },
    #[error(transparent)]
    Identity(#[from] raft_store::identity::Error),
    #[error(transparent)]
    Links(#[from] transport::Error),
    #[error(
        "cannot use the certificates of cluster.ca, cluster.cert and cluster.key: {0}; make them with `troupe ca init` and `troupe ca issue`"
    )]
    Certificates(#[source] transport::Error),
    #[error(
        "cannot use this worker's certificate: {}\n\
         hint: check this machine's clock, or run `troupe join` here with a token from `troupe token create NAME --right \
         worker`",
        without_advice_for_peers(.0)
    )]
    WorkerCertificate(transport::Error),
    #[error("cannot serve HTTPS with http.cert and http.key: {0}")]
    Https(#[source] transport::Error),
    #[error(
        "cannot serve HTTPS with only one of http.cert and http.key; set both, even if they are the same file"
    )]
    HttpsIncomplete,
    #[error("set cluster.ca_key and secrets.key_file, because cluster.manages_keys needs both")]
    ManagedKeysMissing,
    #[error("cannot open the stored {name} with this node's keys; add its key, or set it again")]
    StoredSecret { name: &'static str },
    #[error("cannot use backup.bucket with backup.bucket_options: {0}")]
    BackupBucket(#[source] replication::buckets::InvalidBucket),
    #[error("cannot export traces: {0}")]
    Traces(#[from] traces::SettingsError),
    #[error("cannot send mail: {0}")]
    Mail(#[from] notify::Error),
    #[error(
        "the certificate is for {certificate:?}, but node.name is {name:?}; issue one with `troupe ca issue`"
    )]
    WrongCertificate {
        /// The name in the certificate.
        certificate: String,
        name: String,
    },
    #[error(transparent)]
    Store(#[from] raft_store::OpenError),
    #[error(transparent)]
    Secrets(#[from] secrets::KeyFileError),
    #[error(transparent)]
    Tree(#[from] wiring::Error),
    /// The actors were restarted too often.
    #[error("stopping this node, because its actors keep failing: {why}; see its log")]
    ActorsFailed {
        /// The failing actor's name and its last error.
        why: String,
    },
    /// Raft has stopped with a fatal error.
    #[error(
        "this node can no longer take part in its cluster: {why} (check the disk of {}, then start it again)",
        data_dir.display()
    )]
    RaftFailed { why: String, data_dir: PathBuf },
    #[error(
        "cannot use the CA's key of cluster.ca_key with cluster.ca: {0}; leave \
         cluster.ca_key empty on nodes without this key"
    )]
    CaKey(#[source] transport::Error),
    #[error(
        "this node ({name}, id {node}) was removed from its cluster, and its id is never \
         used again; to let this machine join again, run `troupe cluster reseed --config FILE` here. Or run `troupe \
         token create NAME --right join` in the cluster, then `troupe join TOKEN` or `troupe node --join TOKEN` here"
    )]
    Removed { node: domain::NodeId, name: String },
    #[error(
        "this node is a second copy of {name}, which runs at {first_addr}: their data directories have the same identity, \
         as after cloning a machine\n\
         hint: to make this machine a node of its own, run `troupe token create NAME --right {right}` in the cluster, then \
         `troupe join TOKEN --name NAME` here\n\
         hint: to move {name} here, stop it there first",
        name = notice.name,
        first_addr = notice.first_addr
    )]
    Copy { notice: raft_store::CopyNotice, right: &'static str },
    #[error(
        "this worker was removed from its cluster; to let this machine join again, as a worker or a peer, run `troupe join` \
         with a new token"
    )]
    WorkerRemoved,
    #[error(
        "this node's certificate is a {0}'s; set node.role = \"{0}\", or remove the node from its cluster and join again"
    )]
    WrongRole(&'static str),
    #[error(
        "this worker has not joined a cluster; run `troupe join` with a token from `troupe token create NAME --right worker`"
    )]
    NotJoined,
    #[error(transparent)]
    Config(#[from] crate::config::Error),
    #[error("cannot listen on {addr}: {source} (another process may use it; see {field})")]
    Bind { field: &'static str, addr: String, source: std::io::Error },
}

/// `troupe ca issue` makes no certificates for workers.
fn without_advice_for_peers(error: &transport::Error) -> String {
    match error {
        transport::Error::NotValidNow { path, from, to } => {
            format!("{} is valid only from {from} to {to}", path.display())
        }
        transport::Error::NotOfThisCa { cert, ca, .. } => {
            format!("{} was not issued by the CA in {}", cert.display(), ca.display())
        }
        other => other.to_string(),
    }
}
