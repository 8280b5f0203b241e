//! The hosts that jobs have contacted, and the allow-lists that follow from them.

use domain::{ContactProtocol, ListMode, RecordGap, RuleInForce, host_with_port};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The hosts that one attempt has contacted.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct NetworkRecordView {
    /// Id of the run.
    pub run: String,
    /// The run as `REPO#NUMBER`, or its id if it has no such name.
    pub run_name: String,
    /// Id of the job.
    pub job: String,
    /// Key of the job within its run.
    pub job_key: String,
    /// Number of the attempt, from 1.
    pub attempt: u16,
    /// When the attempt started, in milliseconds since 1970.
    pub started_at: Option<u64>,
    /// Whether there is a record.
    pub state: NetworkRecordState,
    /// The rules that were in force.
    pub rules: Vec<RuleInForceView>,
    /// Why contacts may be missing.
    pub gaps: Vec<RecordGapName>,
    /// The ref that `is_new` compares with; null in a search, and if the job has no whole record there.
    pub compared_with: Option<String>,
    /// The contacts of the steps in their order, and then those of the services.
    pub contacts: Vec<NetworkContactView>,
}

/// Whether an attempt has a network record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum NetworkRecordState {
    /// It has one.
    Recorded,
    /// It has not ended.
    Running,
    /// No guard has watched it, or it was lost with its node.
    NotRecorded,
    /// Its record was deleted with its log.
    Deleted,
}

/// A rule for the connections of an attempt.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct RuleInForceView {
    /// The rule in words.
    pub name: String,
    /// `warn` or `block`.
    pub mode: String,
}

/// Why a record may lack contacts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RecordGapName {
    /// The record was full.
    Limit,
    /// The node or its guard has restarted.
    Restart,
    /// Packets came faster than the node could read them.
    Overload,
}

/// The connections of one step or service to one host and port.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct NetworkContactView {
    /// Number of the step that had started last, from 1; null for a service.
    pub step: Option<u16>,
    /// Name of that step.
    pub step_name: Option<String>,
    /// Name of the service; null for a step.
    pub service: Option<String>,
    /// A name, or an address if the job has used no name. Secrets are masked.
    pub host: String,
    /// Null for a lookup, and for protocols without ports.
    pub port: Option<u16>,
    /// `tcp`, `udp`, `other`, or `lookup` if the job has only asked for the name.
    pub protocol: String,
    /// What the rules made of it.
    pub result: ContactResultName,
    /// The rule that has refused it or warned of it, in words.
    pub rule: Option<String>,
    /// Who can allow the host, and how.
    pub remedy: Option<String>,
    /// Number of connections or lookups.
    pub count: u64,
    /// True if this job has not contacted the host in earlier runs of `compared_with`.
    pub is_new: bool,
}

/// What the rules made of a contact.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ContactResultName {
    /// No rule was against it.
    Allowed,
    /// It passed, because the rule against it only warns.
    Warned,
    /// It did not leave the node.
    Refused,
}

/// An allow-list for what the green runs of a repository's protected refs have contacted.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct NetworkProposalView {
    /// Name of the repository.
    pub repo: String,
    /// The entries of the list.
    pub hosts: Vec<String>,
    /// Number of runs whose records were used.
    pub runs: usize,
    /// Number of attempts whose records were used.
    pub records: usize,
    /// When the oldest of these runs was created, in milliseconds since 1970.
    pub oldest_at: Option<u64>,
    /// What the list leaves out or may lack, in words.
    pub warnings: Vec<String>,
}

impl NetworkRecordView {
    /// Says why the attempt may have contacted more than the record shows.
    #[must_use]
    pub fn caveats(&self) -> Vec<&'static str> {
        let of_state = match self.state {
            NetworkRecordState::Recorded => None,
            NetworkRecordState::Running => Some("The hosts appear when the job ends."),
            NetworkRecordState::NotRecorded => {
                Some("Not recorded: no network guard has reported on this job.")
            }
            NetworkRecordState::Deleted => Some("The record was deleted with the log."),
        };
        let of_gaps = self.gaps.iter().map(|gap| match gap {
            RecordGapName::Limit => "Hosts are missing, because the record was full.",
            RecordGapName::Restart => "Hosts may be missing, because the node or its guard has restarted.",
            RecordGapName::Overload => {
                "Hosts may be missing, because the node could not keep up with the packets."
            }
        });
        of_state.into_iter().chain(of_gaps).collect()
    }
}

impl NetworkContactView {
    #[must_use]
    pub fn protocol_name(protocol: ContactProtocol) -> &'static str {
        match protocol {
            ContactProtocol::Tcp => "tcp",
            ContactProtocol::Udp => "udp",
            ContactProtocol::Other => "other",
            ContactProtocol::Lookup => "lookup",
        }
    }

    #[must_use]
    pub fn endpoint(&self) -> String {
        host_with_port(&self.host, self.port.unwrap_or_default())
    }

    /// Names the step or the service.
    #[must_use]
    pub fn origin(&self) -> String {
        let step = self.step.unwrap_or_default();
        match (&self.service, &self.step_name) {
            (Some(service), _) => format!("service {service}"),
            (None, Some(name)) => format!("{step}. {name}"),
            (None, None) => format!("step {step}"),
        }
    }

    /// Names the rule against the contact, and the remedy.
    #[must_use]
    pub fn objection(&self) -> Option<String> {
        let remedy = self.remedy.as_ref().map(|remedy| format!("; {remedy}")).unwrap_or_default();
        Some(format!("{} does not allow it{remedy}", self.rule.as_ref()?))
    }
}

impl ContactResultName {
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Allowed => "allowed",
            Self::Warned => "warned",
            Self::Refused => "refused",
        }
    }
}

impl From<RecordGap> for RecordGapName {
    fn from(gap: RecordGap) -> Self {
        match gap {
            RecordGap::Limit => Self::Limit,
            RecordGap::Restart => Self::Restart,
            RecordGap::Overload => Self::Overload,
        }
    }
}

impl From<&RuleInForce> for RuleInForceView {
    fn from(rule: &RuleInForce) -> Self {
        let mode = if rule.mode == ListMode::Block { "block" } else { "warn" };
        Self { name: rule.source.to_string(), mode: mode.to_owned() }
    }
}
