//! Checks a history for lost, duplicated, premature or wrong results. Pure. A request with an unknown outcome
//! may or may not have had an effect; a refused one must not have had any.

mod agreement;
mod attempts;
mod facts;
mod graphs;
mod health;
mod outcomes;
mod outputs;
mod pauses;
mod promises;
#[cfg(test)]
mod sample;
mod submits;
mod uploads;

use std::collections::BTreeMap;

use serde::Serialize;

use crate::history::History;

use self::facts::Facts;
pub use self::facts::MARK;

/// The guarantees that are checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Invariant {
    /// Every accepted request created exactly one run.
    AcceptedOnce,
    /// Refused requests created nothing, and every run was requested.
    RefusedIsAbsent,
    /// Once a run is acknowledged, every node that answers knows it.
    AcknowledgedIsSeen,
    /// An outcome never changes, and is that of the attempt with the highest fence.
    OneOutcome,
    /// A job's outcome follows from its script, its needs, a cancel, or too many losses.
    ExpectedOutcome,
    /// Attempts of a job do not run at the same time, if they have a mark and a concurrency group. Others
    /// do so for at most `leases.safe_job_ms`.
    NoOverlap,
    /// When an attempt has ended, so has its container.
    OverIsOver,
    /// Each container belongs to an attempt with the same fence and node, and each attempt has at most one
    /// container.
    OneContainer,
    /// No job starts before the jobs that it needs have ended.
    ParentsFirst,
    /// A job that was cancelled before its placement never starts.
    CancelledNeverStarts,
    /// No job of a paused run continues.
    PausedStandsStill,
    /// Output contains every byte exactly once.
    OutputExact,
    /// Artifacts have the written content and match their digests.
    ArtifactsExact,
    /// An upload that a fault hit is stored completely or not at all, and fails only for lack of room.
    UploadWholeOrAbsent,
    /// All nodes serve the same output, and every blob has all its copies again, undamaged.
    CopiesIntact,
    /// A node never has more containers than slots.
    Slots,
    /// Only one node leads in each term.
    OneLeader,
    /// All nodes show the same state.
    NodesAgree,
    /// Metrics match the actual state.
    MetricsAgree,
    /// The cluster's time is the true one, although one clock is wrong.
    TrueTime,
    /// No peer calls the cluster well while a peer cannot do its work.
    HealthTells,
    /// After the faults end, all work finishes, every node can run a new job, and the cluster is well.
    EverythingEnds,
    /// When all work has finished, nothing is left behind.
    NothingLeft,
    /// A process exits when it is asked to, and never by itself.
    ProcessesLive,
}

impl Invariant {
    #[must_use]
    pub fn name(self) -> String {
        serde_json::to_value(self).ok().and_then(|name| Some(name.as_str()?.to_owned())).unwrap_or_default()
    }
}

/// A violated guarantee.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Violation {
    pub invariant: Invariant,
    /// What violates it, described for people.
    pub found: String,
}

/// The result of all checks.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Judgement {
    /// How often each guarantee was checked.
    pub checked: BTreeMap<Invariant, u64>,
    pub violations: Vec<Violation>,
}

impl Judgement {
    /// Counts one check, and records a violation if it failed.
    fn check(&mut self, invariant: Invariant, holds: bool, found: impl FnOnce() -> String) {
        *self.checked.entry(invariant).or_default() += 1;
        if !holds {
            self.violations.push(Violation { invariant, found: found() });
        }
    }

    /// Like [`Self::check`], for a result whose error describes the violation.
    fn expect(&mut self, invariant: Invariant, result: Result<(), String>) {
        let found = result.err();
        self.check(invariant, found.is_none(), || found.unwrap_or_default());
    }
}

/// Runs all checks.
#[must_use]
pub fn judge(history: &History) -> Judgement {
    let facts = Facts::of(history);
    let mut judgement = Judgement::default();
    submits::judge(&facts, &mut judgement);
    outcomes::judge(&facts, &mut judgement);
    attempts::judge(&facts, &mut judgement);
    pauses::judge(&facts, &mut judgement);
    graphs::judge(&facts, &mut judgement);
    outputs::judge(&facts, &mut judgement);
    uploads::judge(&facts, &mut judgement);
    agreement::judge(&facts, &mut judgement);
    health::judge(&facts, &mut judgement);
    promises::judge(&facts, &mut judgement);
    judgement
}
