//! The input of a sequencer, and the orders it returns.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use domain::{Action, ActionSource, BuiltinAction, DeferredAction, JobSpec, Variables};
use serde::{Deserialize, Serialize};

use super::report::JobResult;
use crate::expression::Value;

/// Everything a sequencer needs to know about its job.
#[derive(Debug, Clone)]
pub struct SequencerInput {
    pub spec: Arc<JobSpec>,
    /// The workflow file, for errors.
    pub path: String,
    /// The workspace directory, as the steps see it.
    pub workspace: String,
    /// The directory with the actions of other repositories, as the steps see it.
    pub actions: String,
    /// The directory of a Node.js, as the steps see it, without the major version at its end.
    pub node: String,
    /// `github`, `runner`, `matrix`, `strategy`, `inputs`, `needs`, `secrets` and `vars`, by name. Missing
    /// ones are null. The sequencer adds `env`, `steps` and `job.status`.
    pub contexts: Vec<(String, Value)>,
    /// Environment variables that no step can change.
    pub fixed_env: Variables,
    /// Values that must not reach later jobs or be shown.
    pub secrets: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NextAction {
    /// Carry this out, and report the result with [`Course::over`](super::Course::over).
    Order(StepOrder),
    /// Read this action, and report it with [`Course::read`](super::Course::read).
    Read(ActionRequest),
    /// An order is still being carried out.
    Wait,
    /// The job has ended.
    Done(JobResult),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StepOrder {
    /// Starts at 1.
    pub number: u32,
    /// Index of the job's step that this belongs to.
    pub step: u16,
    /// True if the job was already cancelled or timed out when this was ordered.
    pub stopping: bool,
    /// Milliseconds. 0 if the step has no timeout.
    pub timeout_ms: u64,
    /// No order follows this one, whatever its outcome.
    pub last: bool,
    pub mode: Mode,
    pub what: StepWork,
}

/// A background step has two orders with the same [`StepWork::Run`]. Its output belongs to the second.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    Foreground,
    /// Start the process. The order ends at once.
    Detach,
    /// Wait for the process that the order with this number has started, or end it.
    Join {
        detached: u32,
        cancel: bool,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StepWork {
    Run {
        /// Program and arguments, with `{0}` for the script's file. Empty for the default shell.
        argv: Vec<String>,
        script: String,
        /// The working directory, relative to the workspace.
        cwd: String,
        /// Later ones win.
        env: Variables,
        /// Directories for the PATH. The last one comes first in the PATH.
        path: Vec<String>,
    },
    /// An action that is built into Troupe.
    Native {
        what: BuiltinAction,
        /// See [`domain::Action::Native`].
        version: u16,
        with: BTreeMap<String, String>,
        /// Later ones win.
        env: Variables,
        /// The state for the post-job part. None for the main part.
        post: Option<String>,
    },
    /// A step that runs in its own container.
    Docker {
        image: Image,
        /// Empty for the image's own.
        entrypoint: String,
        args: Args,
        with: BTreeMap<String, String>,
        /// Later ones win.
        env: Variables,
        /// Directories for the PATH. The last one comes first in the PATH.
        path: Vec<String>,
    },
}

/// The image of a container step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Image {
    Name(String),
    /// To be built from an action's directory.
    Dockerfile {
        /// None if the action is in the workspace.
        source: Option<Box<ActionSource>>,
        /// The action's directory in its repository.
        directory: String,
        /// Relative to that directory.
        file: String,
    },
}

/// The arguments of a container step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Args {
    /// As on a command line. Empty for the image's own.
    Text(String),
    List(Vec<String>),
}

impl StepOrder {
    /// Whether `set-env` and `add-path` are obeyed. Otherwise anybody who can print a line could use them.
    pub(super) fn allows_unsecure_commands(&self) -> bool {
        let (StepWork::Run { env, .. } | StepWork::Native { env, .. } | StepWork::Docker { env, .. }) =
            &self.what;
        let found = env.iter().rfind(|(name, _)| name == "ACTIONS_ALLOW_UNSECURE_COMMANDS");
        found.is_some_and(|(_, value)| value.trim().eq_ignore_ascii_case("true"))
    }
}

/// An action that the caller must read. See [`crate::late_action`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ActionRequest {
    /// Identifies the step.
    pub step: Vec<usize>,
    pub late: DeferredAction,
    /// The inputs of a built-in action, not yet evaluated.
    pub inputs: Variables,
}

/// The result of looking up an action.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ActionLookup {
    /// The workspace has the same file as the commit.
    Unchanged,
    /// The workspace has no action there.
    Absent,
    /// A different action, whose files and runtime are ready.
    Other(Box<Action>),
    /// Why the action cannot be used.
    Unusable(String),
}
