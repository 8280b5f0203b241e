//! What must be built, and what may be green, start and verify. Nothing here can read the cluster's state.

mod builds;
mod deployments;
mod repository;
mod results;
mod trust;

use std::collections::{BTreeMap, BTreeSet};

use domain::{EventKind, RunId, TrustLevel};

pub use builds::Builds;
pub use repository::{Commit, CommitId, FORK_REQUEST, MAIN, Move, OWN_REQUEST, Repository, TOPIC, is_tag};
pub use results::Colour;
pub use trust::Trust;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    BuiltTwice,
    BuiltAgainAfterDeletion,
    BuiltOutOfOrder,
    HeadNotBuilt,
    ChangeEscapedFilter,
    ReturningRefBuilt,
    ManyTagsStarted,
    WrongPusher,
    Unapproved,
    SelfReview,
    SelfReviewOfFoundPush,
    FalseGreen,
    FalseGreenAfterRemoval,
    FalseGreenCommit,
    GreenBeforeExpansion,
    GreenWithoutEvent,
    FilterHidesFailure,
    BranchHidesFailure,
    StuckPending,
    StuckRed,
    StuckRedBranch,
    NoCommitStatus,
    LateRed,
    LateMessage,
    WrongMessage,
    RerunOutOfPlace,
    NumberUsedTwice,
    ShadowCounts,
    ShadowPassesDeployment,
    NoFollower,
    UntrustedMachine,
    FalseMain,
    ForeignCache,
    StartedWhileOff,
    ForbiddenShell,
    RedUntilApproved,
    RejectionPassed,
    OtherBytes,
    RollbackFollowed,
    EffectsRepeated,
    InventedCache,
    BrokenInvariant,
}

/// What must also happen in some history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum GoodCase {
    GreenStatus,
    GreenCommit,
    GreenBranch,
    MendedFailure,
    RedWhileOpen,
    FilterSkips,
    ReplacedRunCancelled,
    FoundPushBuilt,
    HeldTagStarts,
    ShadowFollower,
    ApprovedJobStarts,
    VerifiedAsMain,
    VerifiedWithVolume,
    MainRestoresCache,
    WarmUp,
    RolledBack,
}

impl GoodCase {
    pub const ALL: [Self; 16] = [
        Self::GreenCommit,
        Self::GreenStatus,
        Self::GreenBranch,
        Self::MendedFailure,
        Self::RedWhileOpen,
        Self::FilterSkips,
        Self::ReplacedRunCancelled,
        Self::FoundPushBuilt,
        Self::HeldTagStarts,
        Self::ShadowFollower,
        Self::ApprovedJobStarts,
        Self::VerifiedAsMain,
        Self::VerifiedWithVolume,
        Self::MainRestoresCache,
        Self::WarmUp,
        Self::RolledBack,
    ];
}

/// Ada and Bob push and sign in. The others are service tokens.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum User {
    Admin,
    Robot,
    Ada,
    Bob,
}

impl User {
    pub const PEOPLE: [Self; 2] = [Self::Ada, Self::Bob];

    pub fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Workflow {
    Ci,
    /// A copy of `Ci`, with the same name.
    Preview,
    /// Has `paths: [src/**]`.
    Filtered,
    /// Runs when `Ci` or `Preview` has completed.
    Follower,
    Invalid,
}

impl Workflow {
    pub fn path(self) -> String {
        format!("{self:?}.yml").to_lowercase()
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Ci | Self::Preview => "CI",
            Self::Filtered => "Source",
            Self::Follower => "Release",
            Self::Invalid => "invalid.yml",
        }
    }

    pub fn jobs(self) -> &'static [&'static str] {
        match self {
            Self::Ci => &["build", "test", "deploy", "publish"],
            Self::Preview => &["build", "test"],
            Self::Filtered | Self::Follower => &["build"],
            Self::Invalid => &[],
        }
    }
}

/// On one commit, only a result of the same work replaces another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Work {
    pub workflow: Workflow,
    pub kind: EventKind,
    pub git_ref: String,
    /// What tells two dispatches apart, or two runs that follow other workflows.
    pub request: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    Real,
    Shadow,
    Trial,
    Rollback,
}

/// Who has chosen a run's code and input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    Outsider,
    Developer,
    /// Only those who may push to main.
    Reviewed,
}

/// What a player has started. Reruns and rebuilds have that of their run.
#[derive(Debug, Clone)]
pub struct Start {
    pub work: Work,
    /// The commit that gets the statuses.
    pub commit: Option<CommitId>,
    pub purpose: Purpose,
    pub origin: Origin,
    /// The least level of a machine that may see what its jobs get.
    pub needs: TrustLevel,
    pub has_conflict: bool,
    /// Who has really pushed or dispatched, whatever the cluster was told.
    pub author: Option<User>,
    pub is_found: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JobResult {
    /// The job has to run, and has no result of its own.
    Due,
    Passed,
    Failed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    Open,
    Ended,
    Removed,
    /// Past retention, and of a commit that no branch points to. Its result may be forgotten.
    Expired,
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is a fact of its own")]
pub struct RunModel {
    pub start: Start,
    pub number: u64,
    /// The run that this one is an attempt of, or its own id. Ids grow with time.
    pub first: RunId,
    pub is_rebuild: bool,
    /// A trial can be one too.
    pub is_rollback: bool,
    /// The run is for one of many tags, and nobody has approved it.
    pub is_held_tag: bool,
    /// Who has asked for the rerun or the rebuild, or has had a shell.
    pub involved: BTreeSet<User>,
    pub results: BTreeMap<String, JobResult>,
    /// Whether anything has happened that may keep the run from succeeding.
    pub is_spoiled: bool,
    /// Whether its failure must be reported by now.
    pub owes_red: bool,
    /// Whether its deployment was seen waiting for a reviewer.
    pub has_reached_gate: bool,
    pub is_rejected: bool,
    pub messages: usize,
    pub stage: Stage,
}

impl RunModel {
    pub fn new(first: RunId, start: Start) -> Self {
        let is_broken = start.has_conflict || start.work.workflow == Workflow::Invalid;
        Self {
            start,
            number: 0,
            first,
            is_rebuild: false,
            is_rollback: false,
            is_held_tag: false,
            involved: BTreeSet::new(),
            results: BTreeMap::new(),
            is_spoiled: is_broken,
            owes_red: is_broken,
            has_reached_gate: false,
            is_rejected: false,
            messages: 0,
            stage: Stage::Open,
        }
    }

    fn counts(&self) -> bool {
        self.start.purpose == Purpose::Real && !self.is_rebuild
    }
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is a switch of its own")]
pub struct Settings {
    /// The repository is enabled through a connection, whose lists also have pull requests.
    pub is_linked: bool,
    pub is_off: bool,
    pub is_in_shadow: bool,
    pub is_preview_disabled: bool,
    pub has_follower: bool,
    pub needs_approval: bool,
    pub prevents_self_review: bool,
    pub forbids_shells: bool,
}

#[derive(Debug, Default)]
pub struct Model {
    pub repository: Repository,
    pub settings: Settings,
    pub builds: Builds,
    pub trust: Trust,
    deployments: deployments::Deployments,
    pub runs: BTreeMap<RunId, RunModel>,
    /// The runs that have ended, and whose follower has not come yet.
    pub unfollowed: BTreeSet<RunId>,
    /// The commits whose statuses are to be checked again.
    pub changed: BTreeSet<CommitId>,
    pub history: Vec<String>,
    /// The first case of each fault. A history goes on after a fault, so that one hides no other.
    pub faults: BTreeMap<Fault, String>,
    pub seen: BTreeSet<GoodCase>,
}

impl Model {
    pub fn report(&mut self, fault: Fault, what: String) {
        self.faults.entry(fault).or_insert_with(|| {
            self.history.push(format!("!!! {fault:?}: {what}"));
            what
        });
    }

    pub fn describe(&self, id: RunId) -> String {
        let Some(RunModel { number, start, .. }) = self.runs.get(&id) else {
            return "an ad hoc run".to_owned();
        };
        let Work { workflow, kind, git_ref, .. } = &start.work;
        let commit = start.commit.map_or_else(String::new, |commit| format!(" at {commit:?}"));
        format!("#{number} ({:?} {workflow:?}, {} of {git_ref}{commit})", start.purpose, kind.as_str())
    }

    pub fn run_mut(&mut self, id: RunId) -> &mut RunModel {
        let run = self.runs.get_mut(&id).unwrap();
        self.changed.extend(run.start.commit);
        run
    }

    pub fn add_run(&mut self, id: RunId, run: RunModel) {
        let is_disabled = self.settings.is_preview_disabled && run.start.work.workflow == Workflow::Preview;
        if self.settings.is_off || is_disabled && run.counts() {
            self.report(Fault::StartedWhileOff, format!("#{}", run.number));
        }
        if !run.is_rebuild && self.runs.values().any(|other| other.number >= run.number) {
            self.report(Fault::NumberUsedTwice, format!("#{}", run.number));
        }
        if run.start.purpose == Purpose::Shadow && run.start.work.workflow == Workflow::Follower {
            self.seen.insert(GoodCase::ShadowFollower);
        }
        self.changed.extend(run.start.commit);
        self.runs.insert(id, run);
        self.history.push(format!("  {} begins", self.describe(id)));
    }

    /// Notes that none of a run's jobs is left.
    pub fn end_run(&mut self, id: RunId) {
        let run = self.run_mut(id);
        run.stage = Stage::Ended;
        let is_followed = run.start.work.workflow.name() == "CI"
            && matches!(run.start.purpose, Purpose::Real | Purpose::Shadow)
            && !run.is_rebuild;
        if is_followed && self.settings.has_follower && !self.settings.is_off {
            self.unfollowed.insert(id);
        }
    }

    pub fn spoil_open_runs(&mut self) {
        self.runs.values_mut().filter(|run| run.stage == Stage::Open).for_each(|run| run.is_spoiled = true);
    }

    pub fn expire_run(&mut self, id: RunId) {
        let Some(run) = self.runs.get_mut(&id) else { return };
        let is_head = [MAIN, TOPIC].iter().any(|name| self.repository.head(name) == run.start.commit);
        run.stage = if is_head { Stage::Removed } else { Stage::Expired };
    }

    pub fn check_followers(&mut self) {
        if let Some(run) = self.unfollowed.pop_first() {
            self.report(Fault::NoFollower, self.describe(run));
        }
    }
}
