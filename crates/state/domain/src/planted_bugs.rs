//! Deliberate bugs in the state machine, which the chaos tests and the simulation must detect. They exist
//! only with the `test-faults` feature, which released binaries lack, and are enabled per process. Enable
//! them on all nodes, except `diverging`, which is meant for only some.

/// A rule that a test can take out, to show that it would notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule {
    /// A failure is replaced only by the same work.
    SameWork,
    /// A result counts after its run has left the state.
    LastingResults,
    /// A workflow that a push's filter skips keeps its last result on that ref.
    CarriedResults,
    /// A commit does not pass while an event is missing for which it has workflows.
    AwaitedEvents,
    /// A rerun is listed in the place of its first run.
    RerunKeepsPlace,
    /// Only an approval starts a job that waits for one.
    OnlyApprovals,
    /// A workflow's verdict on a ref outlives a deleted run.
    LastingRefVerdict,
    /// An attempt is trusted no more than what it was given.
    Influences,
    /// A pool takes no job that is more trusted than its machines.
    MachineTrust,
    /// A move stays built when its runs are removed.
    MovesOutliveRuns,
    /// Path filters see all changes since they were last asked.
    FiltersSeeGaps,
    /// A ref that returns at its commit is not built again.
    ReturningRefs,
    /// Nobody counts as somebody other than an unknown pusher.
    UnknownPushers,
    /// A pusher who is learned later is filled in.
    LatePushers,
    /// A run in shadow skips the jobs behind a deployment.
    ShadowSkipsDependents,
    /// A run in shadow does not count for its ref.
    ShadowCountsForNothing,
    /// The end of a run in shadow starts the workflows that follow it.
    ShadowFollowers,
    /// A blob stays while a kept backup names it.
    KeptBackups,
    /// After a restore, a job that is not safe to run twice waits for a person.
    RepeatsWait,
    /// A restore skips the run numbers that may have been given out.
    RunNumberGap,
    /// An object that the bucket has lost no longer counts as a copy.
    LostObjects,
    /// `continue-on-error` does not excuse a job that its environment has refused.
    LastingRefusals,
    /// A ref is green once its checks have passed, whatever waits for a reviewer.
    ChecksDecideRef,
    /// A rollback starts from the run that it names.
    RollbackKeepsFiles,
    /// A rollback sends no status and starts no workflow.
    RollbackStandsAlone,
    /// A job that is likely to have effects gets no retry for flaky tests.
    EffectsAreNotRepeated,
    /// A warm-up saves nothing under a key that a workflow has chosen.
    WarmUpsKeepOffKeys,
    /// A filter sees all changed paths, or is ignored.
    WholeLists,
    /// A workflow whose `types` leave out new commits keeps its last result.
    CarriedTypes,
    /// A workflow that a pull request hides gets a failed run.
    HiddenWorkflowsFail,
    /// A workflow that the base would run, and a pull request does not, waits for approval.
    DroppedWorkflowsWait,
    /// The filters of a stacked pull request see the stack's trunk.
    StacksSeeTrunk,
    /// A pattern of the table `runs_on` leaves the labels of other systems alone.
    PatternsKeepSystems,
    /// A job that is lost after its mark is not tried again unasked.
    MarkedJobsEnd,
    /// An attempt whose machine was set back gets no second mark.
    OneMark,
    /// A marked attempt is not given up ahead of its node.
    MarkedAttemptsStay,
    /// A cluster's only peer stops no job for lack of a lease.
    OnlyPeerKeepsJobs,
    /// Hidden work stops for any job that waits for its room.
    HiddenWorkGivesWay,
}

#[cfg(feature = "test-faults")]
mod bugs {
    use std::cell::Cell;
    use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

    use super::Rule;

    thread_local! {
        static LIFTED: Cell<Option<Rule>> = const { Cell::new(None) };
    }

    /// Takes one rule out for this thread, or none.
    pub fn lift_rule(rule: Option<Rule>) {
        LIFTED.set(rule);
    }

    pub fn is_lifted(rule: Rule) -> bool {
        LIFTED.get() == Some(rule)
    }

    static UNFENCED: AtomicBool = AtomicBool::new(false);
    static AGAIN: AtomicBool = AtomicBool::new(false);
    static DIVERGING: AtomicBool = AtomicBool::new(false);

    /// Makes the state machine store variables without their values.
    pub fn plant_divergence(diverging: bool) {
        DIVERGING.store(diverging, Relaxed);
    }

    pub fn diverging() -> bool {
        DIVERGING.load(Relaxed)
    }

    /// Turns two bugs on or off. `unfenced` accepts reports with any fence. `again` applies an attempt's
    /// final report a second time.
    pub fn plant(unfenced: bool, again: bool) {
        UNFENCED.store(unfenced, Relaxed);
        AGAIN.store(again, Relaxed);
    }

    pub fn unfenced() -> bool {
        UNFENCED.load(Relaxed)
    }

    pub fn again() -> bool {
        AGAIN.load(Relaxed)
    }
}

#[cfg(feature = "test-faults")]
pub use bugs::{again, diverging, is_lifted, unfenced};
#[cfg(feature = "test-faults")]
pub use bugs::{lift_rule, plant, plant_divergence};

#[cfg(not(feature = "test-faults"))]
pub const fn unfenced() -> bool {
    false
}

#[cfg(not(feature = "test-faults"))]
pub const fn again() -> bool {
    false
}

#[cfg(not(feature = "test-faults"))]
pub const fn diverging() -> bool {
    false
}

#[cfg(not(feature = "test-faults"))]
pub const fn is_lifted(_: Rule) -> bool {
    false
}
