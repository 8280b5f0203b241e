//! The history of a chaos run, as seen by clients, Docker and the nodes' API. Plain data that the oracle
//! checks and the report shows. Pure.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::faults::Class;
use crate::work::{self, Kind};

/// Nanoseconds since 1970 by the machine's clock, which no fault changes.
pub type Nanos = u64;

/// The exit code of a container that started too late and therefore ran nothing (`job_protocol::permit::TOO_LATE`).
pub const TOO_LATE: i64 = 76;
/// Nanoseconds in a millisecond.
pub const MILLI: Nanos = 1_000_000;

impl History {
    /// Converts a time that a script has printed.
    #[must_use]
    pub fn since_boot(&self, seconds: f64) -> Nanos {
        self.booted + (seconds * 1e9) as Nanos
    }

    /// Moves the end of a container back to the time that its script printed as its end, where Docker's time can be late.
    /// A node learns from the kernel that a container has succeeded, and does not wait for a busy engine to say so. An
    /// engine that stops never reports the end.
    pub fn use_printed_ends(&mut self) {
        let mut containers = std::mem::take(&mut self.containers);
        for container in &mut containers {
            if (container.cut_off || self.has_succeeded(container))
                && let Some(printed) = self.printed_end(container)
                && let (Some(started), Some(ended)) = (container.started, &mut container.ended)
            {
                *ended = printed.max(started).min(*ended);
            }
        }
        self.containers = containers;
    }

    fn has_succeeded(&self, container: &Container) -> bool {
        let attempts = self.views.first().and_then(|view| view.attempts_of(container.job()));
        attempts
            .iter()
            .flatten()
            .any(|attempt| attempt.id == container.attempt && attempt.outcome.as_deref() == Some("succeeded"))
    }

    fn printed_end(&self, container: &Container) -> Option<Nanos> {
        let log = self.outputs.get(&container.attempt)?.log.as_ref()?;
        let (_, end) = work::Job::times(fixtures::without_header(log));
        Some(self.since_boot(end?))
    }
}

/// A request to change something.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Submit a run with this idempotency key. Repeated with the same key until the outcome is known.
    Submit {
        /// Also part of the run's name.
        key: String,
        kind: Kind,
    },
    /// Push with this delivery id of the forge.
    Push {
        /// Also part of the run's title.
        key: String,
        kind: Kind,
    },
    Cancel {
        run: String,
    },
    Rerun {
        run: String,
    },
    /// Pause a run, so that it starts no new jobs.
    Pause {
        run: String,
    },
    Resume {
        run: String,
    },
}

impl Action {
    /// The action's name in statistics.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Submit { .. } => "submit",
            Self::Push { .. } => "push",
            Self::Cancel { .. } => "cancel",
            Self::Rerun { .. } => "rerun",
            Self::Pause { .. } => "pause",
            Self::Resume { .. } => "resume",
        }
    }
}

/// The outcome of a request, as far as the client knows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    /// It succeeded. Contains the id of the run or delivery.
    Done(String),
    /// It certainly changed nothing. Contains the problem's code.
    Refused(String),
    /// The outcome is unknown. Contains what the client received instead of an answer.
    Uncertain(String),
}

impl Answer {
    /// The answer's name in statistics.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Done(_) => "done",
            Self::Refused(_) => "refused",
            Self::Uncertain(_) => "unknown",
        }
    }
}

#[derive(Debug, Clone, Serialize)]
pub struct Operation {
    /// Index of the node that received the request.
    pub node: usize,
    pub action: Action,
    /// When the request was sent.
    pub asked: Nanos,
    pub answered: Nanos,
    pub answer: Answer,
}

/// A run as a client read it. Recorded only if it differs from what the client saw before.
#[derive(Debug, Clone, Serialize)]
pub struct Sighting {
    /// Index of the node that answered.
    pub node: usize,
    pub asked: Nanos,
    pub run: String,
    /// None if the node said that the run does not exist.
    pub seen: Option<Run>,
}

/// A node's claim to lead.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Claim {
    /// Index of the node.
    pub node: usize,
    pub term: u64,
    /// When the claim was read.
    pub at: Nanos,
}

/// What a peer said when it was asked for the cluster's health.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct HealthAnswer {
    /// Index of the node.
    pub node: usize,
    pub asked: Nanos,
    pub answered: Nanos,
    pub is_well: bool,
}

/// An injected fault.
#[derive(Debug, Clone, Serialize)]
pub struct Fault {
    pub class: Class,
    /// Indexes of the affected nodes.
    pub nodes: Vec<usize>,
    /// Details for people.
    pub words: String,
    /// The effect, in a unit that depends on the class. 0 if the fault had none.
    pub effect: u64,
    pub began: Nanos,
    pub ended: Nanos,
}

/// A period in which a process was down.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Gap {
    /// Index of the node.
    pub node: usize,
    pub began: Nanos,
    pub ended: Nanos,
}

/// A container, according to Docker's events.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Container {
    pub id: String,
    pub node: String,
    pub attempt: String,
    /// The fence of its attempt.
    pub fence: u64,
    /// None if it never started.
    pub started: Option<Nanos>,
    /// When it ended. If the engine stopped while it ran, the time at which the engine stopped.
    pub ended: Option<Nanos>,
    /// The engine stopped while the container ran, so it ended at that time or shortly after.
    pub cut_off: bool,
    /// Its exit code, if Docker reported one.
    pub exit: Option<i64>,
    /// The periods in which it was paused. The last one has no end if the container was never resumed.
    pub still: Vec<(Nanos, Nanos)>,
}

impl Container {
    /// Returns the id of its job.
    #[must_use]
    pub fn job(&self) -> &str {
        self.attempt.split('/').next().unwrap_or_default()
    }

    /// Returns the periods in which it ran, up to `ended`, without those in which it was paused. Empty if it
    /// started too late and ran nothing.
    #[must_use]
    pub fn ran(&self, ended: Nanos) -> Vec<(Nanos, Nanos)> {
        let Some(mut from) = self.started.filter(|_| self.exit != Some(TOO_LATE)) else { return Vec::new() };
        let mut ran = Vec::new();
        for (still, on) in &self.still {
            ran.push((from, *still));
            from = *on;
        }
        ran.push((from, self.ended.unwrap_or(ended)));
        ran.retain(|(from, to)| from < to);
        ran
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Node {
    pub id: String,
    pub name: String,
    pub slots: usize,
}

/// A run, as the API shows it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Run {
    pub id: String,
    /// The name of the workflow or submit.
    pub name: String,
    /// First line of the commit's message.
    pub title: String,
    /// The delivery that created it.
    pub delivery: Option<String>,
    pub rerun_of: Option<String>,
    pub outcome: Option<String>,
    #[serde(default)]
    pub jobs: Vec<Job>,
}

/// A job, as the API shows it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Job {
    pub id: String,
    pub key: String,
    pub state: String,
    pub outcome: Option<String>,
    pub attempts: u64,
    /// Why it waits, or why it did not succeed.
    #[serde(default)]
    pub reason: Option<String>,
    pub cancel_requested: bool,
}

/// An attempt, as the API shows it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Attempt {
    pub id: String,
    pub node: String,
    pub fence: u64,
    pub outcome: Option<String>,
    pub reason: String,
    /// When its first step started.
    pub started_at: Option<u64>,
    /// When its end was recorded, in milliseconds of the cluster's time. 0 before that.
    #[serde(default)]
    pub finished_at: u64,
    pub log_bytes: u64,
    pub artifacts: Vec<Artifact>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Artifact {
    pub path: String,
    pub size: u64,
    pub sha256: String,
}

/// The final state, as one node shows it.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct View {
    /// Each run's API response, by run id.
    pub runs: BTreeMap<String, Value>,
    /// Each job's attempts as in the API response, by job id.
    pub attempts: BTreeMap<String, Value>,
    /// The last applied log entry, and the hash of the state after it.
    pub state: (u64, String),
}

impl View {
    /// Returns a job's attempts, oldest first. None if the response is missing or unreadable.
    #[must_use]
    pub fn attempts_of(&self, job: &str) -> Option<Vec<Attempt>> {
        serde_json::from_value(self.attempts.get(job)?["items"].clone()).ok()
    }
}

/// The output of an attempt, read at the end.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Output {
    /// None if it could not be read.
    pub log: Option<String>,
    /// Digest and first bytes of each artifact, by name.
    pub artifacts: BTreeMap<String, (String, String)>,
}

/// Metrics of a node, read at the end.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Gauges {
    pub leads: bool,
    /// `troupe_queue_jobs`, by state.
    pub queue: BTreeMap<String, u64>,
    /// `troupe_runner_slots`, by state.
    pub slots: BTreeMap<String, u64>,
}

/// Everything recorded in a chaos run.
#[derive(Debug, Clone, Default, Serialize)]
pub struct History {
    pub nodes: Vec<Node>,
    /// This many of the last nodes are workers.
    pub workers: usize,
    /// The leader's lease in milliseconds.
    pub lease_ms: u64,
    /// For how many milliseconds jobs that hold no lock go on without a lease.
    pub safe_job_ms: u64,
    /// When the machine booted. Scripts measure time from then.
    pub booted: Nanos,
    pub began: Nanos,
    /// When all faults had ended.
    pub healed: Nanos,
    pub ended: Nanos,
    pub operations: Vec<Operation>,
    pub sightings: Vec<Sighting>,
    pub claims: Vec<Claim>,
    pub health: Vec<HealthAnswer>,
    pub faults: Vec<Fault>,
    /// When nodes' processes were dead or stopped.
    pub gaps: Vec<Gap>,
    /// When the Docker engine was down. `node` has no meaning here.
    pub engine: Vec<Gap>,
    pub containers: Vec<Container>,
    /// The final state of each node, by index.
    pub views: Vec<View>,
    /// Accepted deliveries that have not become runs.
    pub pending: BTreeSet<String>,
    /// By attempt id.
    pub outputs: BTreeMap<String, Output>,
    /// By node index.
    pub gauges: Vec<Gauges>,
    /// Leftovers that the nodes should have removed, described for people.
    pub left: Vec<String>,
    /// Work that did not finish in time, described for people.
    pub unfinished: Vec<String>,
    /// Processes that exited unexpectedly or did not exit when asked, described for people.
    pub deaths: Vec<String>,
    /// Copies that stayed missing or damaged, and nodes that served different bytes, described for people.
    pub bad_copies: Vec<String>,
    /// The number of waits that succeeded. Those that failed are in the four lists above.
    pub waits: BTreeMap<String, u64>,
}
