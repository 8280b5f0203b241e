//! The faults that hang, and what is true of a cluster that has one.

use serde_json::Value;

/// Whom a fault hits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// The peer that leads when the fault begins.
    Leader,
    Follower,
    Worker,
    /// All peers alike, or a server that all nodes use.
    All,
}

/// A fault with which no process dies and no connection breaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hang {
    /// No sync returns.
    StalledSyncs,
    /// Each sync takes this many seconds.
    SlowSyncs(u64),
    /// The node takes no connections, but those that it opens work.
    ClosedPort,
    /// The node sends, but receives nothing.
    OneWayCut,
    /// Nothing passes between a peer and the other nodes. As usual beside workers, the peers have no slots.
    CutOff,
    /// The node's links lose packets of more than 1,400 bytes.
    LostLargePackets,
    /// Each round trip to the node takes this many milliseconds.
    RoundTrip(u64),
    FrozenEngine,
    /// The node's stderr is a full pipe.
    FullPipe,
    /// The node can open no file and no socket.
    NoDescriptors,
    /// The process runs for a fiftieth of the time.
    Starved,
    /// This actor blocks, also after each restart.
    StalledActor(&'static str),
    SilentBucket,
    SilentGitServer,
}

/// The longest round trip in milliseconds that the default settings must bear.
const LONGEST_ROUND_TRIP: u64 = 300;

/// A check of health, and the words that its finding has. `NODE` stands for the name of the node that is hit.
pub(super) type Cause = (&'static str, &'static [&'static str]);

const SILENT: Cause = ("nodes", &["no answer from", "NODE"]);
const NO_CHANGES: Cause = ("progress", &["NODE cannot make changes"]);
const BEHIND: Cause = ("progress", &["NODE cannot keep up"]);
const CLOSED: Cause = ("links", &["NODE takes no connections"]);
const STARVED: Cause = ("progress", &["NODE cannot get enough processor time"]);
const FAR: Cause = ("links", &["round trip", "NODE"]);
const SILENT_WORKER: Cause = ("workers", &["NODE"]);

/// A fault, and whom it hits.
#[derive(Debug, Clone, Copy)]
pub struct Row {
    pub hang: Hang,
    pub role: Role,
}

impl Row {
    /// Returns the findings of which each is a true cause. Empty if the cluster must bear the fault.
    pub(super) fn causes(self) -> &'static [Cause] {
        match (self.hang, self.role) {
            (Hang::SlowSyncs(_) | Hang::RoundTrip(..=LONGEST_ROUND_TRIP), _) => &[],
            (Hang::StalledSyncs, _) => &[("progress", &["NODE cannot sync"]), ("workers", &["NODE", "sync"])],
            (Hang::FrozenEngine, _) => {
                &[("progress", &["NODE cannot use the container engine"]), ("workers", &["NODE", "engine"])]
            }
            (Hang::NoDescriptors, _) => {
                &[("progress", &["NODE cannot open files"]), ("workers", &["NODE", "open files"])]
            }
            (Hang::FullPipe, _) => &[("tasks", &["NODE", "write its log"])],
            (Hang::StalledActor(_), _) => {
                &[("actors", &["NODE", "no progress"]), ("workers", &["NODE", "actor"])]
            }
            (Hang::SilentBucket, Role::All) => &[("tasks", &["bucket"]), ("copies", &["bucket"])],
            (Hang::SilentBucket, _) => &[("tasks", &["NODE", "bucket"])],
            (Hang::SilentGitServer, _) => &[("deliveries", &["demo"]), ("tasks", &["demo"])],
            (Hang::Starved, Role::Worker) => &[STARVED, SILENT_WORKER],
            (_, Role::Worker) => &[SILENT_WORKER, NO_CHANGES],
            (Hang::RoundTrip(_), _) => &[FAR],
            (Hang::Starved, _) => &[STARVED, SILENT, NO_CHANGES, BEHIND, FAR],
            (Hang::ClosedPort | Hang::OneWayCut | Hang::CutOff | Hang::LostLargePackets, _) => {
                &[CLOSED, NO_CHANGES, BEHIND, SILENT]
            }
        }
    }

    /// Returns the first finding of `health` that is a true cause, as `check: problem`.
    pub(super) fn cause_in(self, health: &Value, node: &str) -> Option<String> {
        health["findings"].as_array()?.iter().find_map(|finding| {
            let check = finding["check"].as_str()?;
            let problem = finding["problem"].as_str()?;
            let is_said = |words: &&str| problem.contains(&words.replace("NODE", node));
            let is_true = self.causes().iter().any(|cause| cause.0 == check && cause.1.iter().all(is_said));
            is_true.then(|| format!("{check}: {problem}"))
        })
    }

    /// Returns how many more of the three voters may fail.
    pub(super) fn tolerated_failures(self) -> u64 {
        let still_votes = matches!(
            self.hang,
            Hang::SlowSyncs(_)
                | Hang::RoundTrip(..=LONGEST_ROUND_TRIP)
                | Hang::FrozenEngine
                | Hang::FullPipe
                | Hang::StalledActor(_)
                | Hang::SilentBucket
                | Hang::SilentGitServer
        );
        u64::from(still_votes || self.role == Role::Worker)
    }

    /// Whether a load balancer must stop sending requests to the peer that is hit.
    pub(super) fn makes_unready(self) -> bool {
        let is_unfit = matches!(
            self.hang,
            Hang::StalledSyncs
                | Hang::FrozenEngine
                | Hang::NoDescriptors
                | Hang::OneWayCut
                | Hang::CutOff
                | Hang::LostLargePackets
        );
        is_unfit && self.role != Role::Worker
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn cause_needs_the_check_the_node_and_the_words() {
        let row = Row { hang: Hang::StalledSyncs, role: Role::Follower };
        let is_named = |check: &str, problem: &str| {
            row.cause_in(&json!({ "findings": [{ "check": check, "problem": problem }] }), "n3").is_some()
        };
        assert!(is_named("progress", "n3 cannot sync to disk"));
        assert!(!is_named("progress", "n1 cannot sync to disk, says n3"));
        assert!(!is_named("progress", "n3 cannot open files"));
        assert!(!is_named("nodes", "n3 cannot sync to disk"));
    }
}
