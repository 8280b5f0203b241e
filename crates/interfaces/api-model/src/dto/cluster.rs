//! Nodes, the cluster and its tokens as the API shows them.

use std::collections::BTreeMap;

use domain::{JoinToken, Right, Token, TokenId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::SecretKeyView;
use super::names::{NODE_ID, ULID};

/// A node of the cluster.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct NodeView {
    /// ID of the node.
    #[schemars(extend("pattern" = NODE_ID))]
    pub id: String,
    /// Name of the node.
    pub name: String,
    /// Address of its HTTP API, `host:port`.
    pub http_addr: String,
    /// Address of its cluster port, `host:port`; empty for a worker.
    pub cluster_addr: String,
    /// Labels that jobs can ask for in `runs-on`.
    pub labels: Vec<String>,
    /// CPU for jobs, in thousandths of a CPU.
    pub cpu_millis: u32,
    /// Memory for jobs, in MiB.
    pub memory_mib: u32,
    /// Maximum number of attempts at the same time.
    pub slots: u16,
    /// Number of jobs that are placed on the node now.
    pub busy: usize,
    /// True if the node gets no new jobs until someone ends the drain.
    pub drain: bool,
    /// Time when a draining node stops its remaining jobs; null if they may finish.
    pub drain_until: Option<u64>,
    /// True if the process is about to stop. The node gets no new jobs until it is started again.
    pub leaving: bool,
    /// True if the node's lease has expired.
    pub lost: bool,
    /// True if the answering node cannot reach this node.
    pub unreachable: bool,
    /// Human-readable reasons why the node takes no work; empty if it can work.
    pub obstacles: Vec<String>,
    /// Version of the `troupe` binary.
    pub version: String,
    /// Pool that the node belongs to.
    pub pool: String,
    /// Attributes that the expressions of jobs can test.
    pub attributes: BTreeMap<String, String>,
    /// Taints of the node. It takes only jobs that tolerate all of them.
    pub taints: Vec<String>,
    /// Disk space for jobs, in MiB.
    pub disk_mib: u32,
    /// Disk space that jobs have reserved now, in MiB.
    pub reserved_disk_mib: u32,
    /// IDs of its devices, by kind.
    pub devices: BTreeMap<String, Vec<String>>,
    /// Number of devices in use by jobs, by kind.
    pub busy_devices: BTreeMap<String, u32>,
    /// True if the node only runs jobs; false for a peer.
    pub worker: bool,
    /// Name of the peer that a worker has linked to last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub linked_to: Option<String>,
}

impl NodeView {
    /// Returns the word with which pages and commands describe the node.
    #[must_use]
    pub fn state_name(&self) -> &'static str {
        match (self.lost, self.drain || self.leaving, self.busy) {
            (true, ..) => "lost",
            _ if self.unreachable => "unreachable",
            _ if !self.obstacles.is_empty() => "unfit",
            (false, true, 0) => "drained",
            (false, true, _) => "draining",
            (false, false, _) => "ready",
        }
    }
}

/// Whether a node gets new jobs.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Drain {
    /// True to stop new placements on the node; false to allow them again.
    pub drain: bool,
    /// Seconds until the node ends the jobs it still runs, which are then queued again: 0 (at once) to 604800
    /// (7 days). If omitted, they may finish. Allowed only if `drain` is true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 604_800))]
    pub deadline_seconds: Option<u32>,
}

/// How far a member's log is behind the leader's.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct Lag {
    /// ID of the member.
    #[schemars(extend("pattern" = NODE_ID))]
    pub node: String,
    /// Number of log entries that the member lacks.
    pub entries: u64,
}

/// The cluster as the answering node sees it.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ClusterView {
    /// ID of the cluster; null until it has formed.
    #[schemars(extend("pattern" = ULID))]
    pub id: Option<String>,
    /// ID of the leader; null during an election.
    #[schemars(extend("pattern" = NODE_ID))]
    pub leader: Option<String>,
    /// True if the answering node is the leader.
    pub is_me: bool,
    /// Raft term.
    pub term: u64,
    /// Index of the last entry in the answering node's log.
    pub last_log: u64,
    /// Index of the last entry that the answering node has applied.
    pub applied: u64,
    /// Hash of the replicated state at the entry `applied`. It is the same on all nodes that have applied the
    /// same entries.
    #[serde(default)]
    #[schemars(extend("pattern" = "^([0-9a-f]{16})?$"))]
    pub state_hash: String,
    /// Index of the last entry in the latest snapshot.
    pub snapshot: u64,
    /// IDs of the members that vote.
    #[schemars(inner(regex(pattern = NODE_ID)))]
    pub voters: Vec<String>,
    /// IDs of the members that receive the log but do not vote.
    #[schemars(inner(regex(pattern = NODE_ID)))]
    pub learners: Vec<String>,
    /// How far each member is behind; empty unless the answering node is the leader.
    pub lag: Vec<Lag>,
    /// Release that all members have agreed on, as `MAJOR.MINOR`. Members cannot go back to an earlier one.
    pub release: String,
    /// Encryption keys that are in use or are in a node's `secrets.key_file`. The current key comes first.
    pub secret_keys: Vec<SecretKeyView>,
}

/// What a token may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum TokenRight {
    /// Read everything except secrets.
    Read,
    /// Also start the workflows that repositories have.
    Dispatch,
    /// Also cancel, rerun and approve, and run code of its own.
    Submit,
    /// Also manage repositories, nodes and tokens.
    Admin,
    /// Let one node join the cluster, once; no use of the API.
    Join,
    /// Let one worker join the cluster, or many if the token is reusable; no use of the API.
    Worker,
}

impl TokenRight {
    #[must_use]
    pub fn as_str(self) -> &'static str {
        self.api_right().map_or(if self == Self::Worker { "worker" } else { "join" }, Right::as_str)
    }

    /// Returns the token's API right, or `None` for a join token.
    #[must_use]
    pub fn api_right(self) -> Option<Right> {
        match self {
            Self::Read => Some(Right::Read),
            Self::Dispatch => Some(Right::Dispatch),
            Self::Submit => Some(Right::Submit),
            Self::Admin => Some(Right::Admin),
            Self::Join | Self::Worker => None,
        }
    }
}

impl From<Right> for TokenRight {
    fn from(right: Right) -> Self {
        match right {
            Right::Read => Self::Read,
            Right::Dispatch => Self::Dispatch,
            Right::Submit => Self::Submit,
            Right::Admin => Self::Admin,
        }
    }
}

/// A token to create.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewToken {
    /// Name that says what the token is for; 1 to 100 bytes without control characters.
    #[schemars(length(min = 1, max = 100))]
    pub name: String,
    /// What the token may do.
    pub right: TokenRight,
    /// Seconds until the token expires, at least 1; if omitted, it never does. A join token lasts 3600 by
    /// default and 604800 (7 days) at most.
    #[serde(default)]
    #[schemars(range(min = 1))]
    pub expires_in_seconds: Option<u64>,
    /// Limit the token to these repositories: names such as `acme/web`, or prefixes such as `acme/*`. If this
    /// and `ad_hoc` are omitted, the token has its right for the whole cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repos: Option<Vec<String>>,
    /// True to limit the token to ad hoc jobs, in addition to `repos`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ad_hoc: bool,
    /// Pool of the workers that join with the token; only with the right `worker`. Default: `default`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
    /// True to admit any number of workers, for up to 366 days; only with the right `worker`. The cluster removes such
    /// workers once they are gone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reusable: bool,
}

impl NewToken {
    #[must_use]
    pub fn new(name: String, right: TokenRight) -> Self {
        Self {
            name,
            right,
            expires_in_seconds: None,
            repos: None,
            ad_hoc: false,
            pool: None,
            reusable: false,
        }
    }
}

/// A new token. This answer is the only one that contains its secret.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "TokenMade")]
pub struct CreatedToken {
    /// ID of the token.
    #[schemars(extend("pattern" = ULID))]
    pub id: String,
    /// Secret of the token, to be sent as `Authorization: Bearer TOKEN`, or used with
    /// `troupe node --join TOKEN`.
    pub token: String,
    /// The entries of `repos` that match no repository now, and may be misspelled.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Answer to revoking a token.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct TokenRevoked {
    /// ID of the token that was revoked.
    #[schemars(extend("pattern" = ULID))]
    pub revoked: String,
    /// The schedules that have stopped, because this token was the last to change them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stopped_schedules: Vec<String>,
}

/// Answer of a node that is ready.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct Ready {
    /// Always true; a node that is not ready answers with an error.
    #[schemars(extend("const" = true))]
    pub ready: bool,
}

/// A token, without its secret.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct TokenView {
    /// ID of the token.
    #[schemars(extend("pattern" = ULID))]
    pub id: String,
    /// Name that says what the token is for.
    pub name: String,
    /// What the token may do.
    pub right: TokenRight,
    /// Time when the token was created.
    pub created_at: u64,
    /// Time when the token expires; null if it never does.
    pub expires_at: Option<u64>,
    /// ID of the node that joined with this token; only for a join token that was used.
    #[schemars(extend("pattern" = NODE_ID))]
    pub used_by: Option<String>,
    /// Pool of the workers that join with this token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
    /// True if any number of workers can join with this token.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reusable: bool,
    /// Names and prefixes of the repositories to which the token is limited; null if it has its right for the
    /// whole cluster.
    pub repos: Option<Vec<String>>,
    /// True if the token is limited, and its right also applies to ad hoc jobs.
    pub ad_hoc: bool,
    /// True if the token belongs to a person's signed-in browser.
    pub is_browser: bool,
}

impl TokenView {
    #[must_use]
    pub fn from_token(id: TokenId, token: &Token) -> Self {
        Self {
            id: id.to_string(),
            name: token.name.clone(),
            right: token.right.into(),
            created_at: token.created_at.0,
            expires_at: token.expires_at.map(|at| at.0),
            used_by: None,
            pool: None,
            reusable: false,
            repos: token.grant.as_ref().map(|grant| grant.repos.clone()),
            ad_hoc: token.grant.as_ref().is_some_and(|grant| grant.ad_hoc),
            is_browser: token.is_sign_in(),
        }
    }

    #[must_use]
    pub fn from_join_token(id: TokenId, token: &JoinToken) -> Self {
        Self {
            id: id.to_string(),
            name: token.name.clone(),
            right: if token.worker.is_some() { TokenRight::Worker } else { TokenRight::Join },
            pool: token.worker.as_ref().map(|grant| grant.pool.clone()),
            reusable: token.worker.as_ref().is_some_and(|grant| grant.is_reusable),
            created_at: token.created_at.0,
            expires_at: Some(token.expires_at.0),
            used_by: token.used.as_ref().map(|used| used.node.to_string()),
            repos: None,
            ad_hoc: false,
            is_browser: false,
        }
    }
}
