//! The hosts that one attempt has contacted.

use serde::{Deserialize, Serialize};

use super::rules::{NetworkRuleSource, NetworkRules};

/// How many contacts a record lists.
pub const MAX_CONTACTS: usize = 1000;
/// Stands between the reason of a failed attempt and the refusal that may explain it. What follows names a host, so
/// it is deleted with the log.
pub const BEFORE_REFUSAL: &str = "; the node ";

/// Returns a reason without the refusal after [`BEFORE_REFUSAL`].
#[must_use]
pub fn without_refusal(reason: &str) -> &str {
    reason.split_once(&format!("{BEFORE_REFUSAL}refused ")).map_or(reason, |(own, _)| own)
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkRecord {
    /// The rules that were in force. A rule that the node could not enforce is not among them.
    pub rules: NetworkRules,
    /// In the order in which they were first seen.
    pub contacts: Vec<NetworkContact>,
    /// Why contacts may be missing. Empty if the record is whole.
    pub gaps: Vec<RecordGap>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkContact {
    pub origin: ContactOrigin,
    /// A name in lower case, or an address if the job has used no name. Secrets are masked.
    pub host: String,
    /// 0 for a lookup, and for protocols without ports.
    pub port: u16,
    pub protocol: ContactProtocol,
    pub result: ContactResult,
    /// The number of connections, or of lookups.
    pub count: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ContactOrigin {
    /// The index of the step that had started last. Includes the job's Docker engine, and processes in the background.
    Step(u16),
    Service(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ContactProtocol {
    Tcp,
    Udp,
    /// Such as ICMP.
    Other,
    /// The job has asked for the name, and has not connected to it.
    Lookup,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ContactResult {
    Allowed,
    /// This rule would have refused it, but only warns.
    Warned(NetworkRuleSource),
    Refused(NetworkRuleSource),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RecordGap {
    /// There were too many contacts of one kind, or they were too large for the record or for its run.
    Limit,
    /// The node or its network guard has restarted during the job.
    Restart,
    /// Packets came faster than the node could read them.
    Overload,
}
