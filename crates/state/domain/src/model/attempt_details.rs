//! Where an attempt's time went, whether it reused its set-up, how its tests ended, and what it used.

use serde::{Deserialize, Serialize};

use crate::{Materials, ResourceUse, RunId, SinceFormat, StoredNetworkRecord, TestSummary};

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AttemptDetails {
    /// Milliseconds by the node's clock, in order. A node that restarted reports only the time since then.
    pub phases: Vec<(Phase, u32)>,
    /// None if reuse is off and would not help the job, and for an attempt that builds a snapshot.
    pub setup: Option<SetupReport>,
    /// None if the attempt left no test report, and its log names no failed test.
    pub tests: Option<TestSummary>,
    pub materials: Materials,
    /// The id for a rebuild, if the job has `x-troupe.reproduce`.
    pub rebuild: Option<RunId>,
    pub build_cache: SinceFormat<4, BuildCacheUse>,
    pub resources: SinceFormat<4, Option<Box<ResourceUse>>>,
    pub layers: SinceFormat<5, LayerUse>,
    /// None unless the attempt has failed, and after its log was deleted.
    pub failure: SinceFormat<5, Option<Box<FailureExcerpt>>>,
    /// None if no guard has watched the attempt.
    pub network: SinceFormat<5, Option<Box<StoredNetworkRecord>>>,
    /// The MiB that the attempt had in use when it lost the memory that it had borrowed. 0 if it lost none.
    pub reclaimed_memory_mib: SinceFormat<7, u32>,
}

/// Begins the comment that a pull request gets about its failures.
pub const FAILURE_COMMENT_MARK: &str = "<!-- troupe failures ";

/// What lists show of a failure, and what a search finds it by (docs/adr/0093). Secrets are masked.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct FailureExcerpt {
    /// The beginning of the first failed test's message, or of the line that best explains the failure. May be empty.
    pub error: String,
    /// Errors of the log, and messages and names of failed tests, each on a line.
    pub text: String,
}

impl FailureExcerpt {
    /// Every peer has the excerpts of recent runs in memory.
    pub const MAX_BYTES: usize = 8192;

    #[must_use]
    pub fn bytes(&self) -> usize {
        self.error.len() + self.text.len()
    }
}

/// What an attempt has done with the kept layers of its job. A node that restarted knows only of the time since then.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LayerUse {
    pub has_restored: bool,
    pub has_saved: bool,
}

/// What an attempt has got from the build cache. A node that restarted counts only since then.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BuildCacheUse {
    /// The objects that it has read, of those that earlier jobs stored.
    pub hits: u32,
    /// The objects that it has stored.
    pub stored: u32,
    /// How long the earlier jobs took to make the hits, added up.
    pub saved_millis: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Phase {
    /// Reading the job's inputs, and creating its directories.
    Preparation,
    Image,
    /// Looking for a snapshot of the set-up, and getting it ready.
    Snapshot,
    /// Fetching published actions and Node.js.
    Actions,
    /// Starting services and the job's Docker engine.
    Services,
    Container,
    PreSteps,
    Steps,
    PostSteps,
    /// Ending the containers, and storing artifacts and summaries.
    Results,
}

/// What became of a job's set-up (docs/adr/0040).
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SetupReport {
    /// How many leading steps are the set-up. 0 if the job has none that can be reused.
    pub steps: u16,
    /// How long the steps take that a snapshot replaces. For a hit, less the time to get and restore it.
    pub millis: u32,
    pub reuse: Reuse,
    /// How much longer a hit has taken than doing without the snapshot. `millis` is then 0.
    pub lost_millis: SinceFormat<6, u32>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Reuse {
    /// The repository does not reuse set-ups.
    Off,
    Hit {
        /// The run that built the snapshot.
        builder: RunId,
        /// The number of the run whose set-up the builder repeated.
        run_number: u64,
        /// The id for a run that builds the next snapshot, if this one expires soon.
        renewal: SinceFormat<4, Option<RunId>>,
    },
    Miss {
        why: String,
        /// The id for a run that builds a snapshot. The run is created only once the set-up has worked.
        builder: Option<RunId>,
    },
}

impl Reuse {
    /// Returns the id for the run that builds the next snapshot, if the job asks for one.
    #[must_use]
    pub fn next_builder(&self) -> Option<RunId> {
        match self {
            Self::Off => None,
            Self::Hit { renewal, .. } => **renewal,
            Self::Miss { builder, .. } => *builder,
        }
    }
}
