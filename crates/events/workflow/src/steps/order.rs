//! The sequencer's input, and the orders that it returns. An order tells the caller to run one piece of work.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::system::System;
use domain::{Action, ActionSource, BuiltinAction, DeferredAction, JobSpec, Variables};
use serde::{Deserialize, Serialize};

use super::report::JobResult;
use crate::expression::Value;

/// Everything a sequencer needs to know about its job.
#[derive(Debug, Clone)]
pub struct SequencerInput {
    pub spec: Arc<JobSpec>,
    /// The system of the job's machine. The paths below may have its form, or the portable one.
    pub system: System,
    /// The workflow file's path, for error messages.
    pub path: String,
    /// The workspace's path inside the container.
    pub workspace: String,
    /// The directory inside the container that holds the actions from other repositories.
    pub actions: String,
    /// The path prefix of Node.js installations inside the container. The major version is appended to it.
    pub node: String,
    /// `github`, `runner`, `matrix`, `strategy`, `inputs`, `needs`, `secrets` and `vars`, by name. Missing
    /// ones are null. The sequencer adds `env`, `steps` and `job.status`.
    pub contexts: Vec<(String, Value)>,
    /// Environment variables that no step can change.
    pub fixed_env: Variables,
    /// Secret values, which must not be shown or passed to later jobs.
    pub secrets: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NextAction {
    /// Run this order, and report the result with `StepSequencer::complete_order`.
    Order(StepOrder),
    /// Look up this action, and report the result with `StepSequencer::provide_action`.
    Read(ActionRequest),
    /// The previous order has not completed yet.
    Wait,
    /// The job has ended.
    Done(JobResult),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StepOrder {
    /// The order's sequence number within the job, starting at 1.
    pub number: u32,
    /// The index of the top-level step that this order belongs to.
    pub step: u16,
    /// True if the job was already cancelled or timed out when the order was created.
    pub stopping: bool,
    /// 0 if the step has no timeout.
    pub timeout_ms: u64,
    /// True if this is the job's last order, whatever its outcome.
    pub last: bool,
    /// True if the step's condition would still hold after a cancel, as with `always()`.
    pub outlasts_cancel: bool,
    pub mode: Mode,
    pub what: StepWork,
}

/// Whether an order runs in the foreground. A background step gets two orders with the same
/// [`StepWork::Run`]: `Detach` and later `Join`. The step's output belongs to the `Join` order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    Foreground,
    /// Start the process in the background. The order completes immediately.
    Detach,
    /// Wait for the process that order number `detached` started. If `cancel` is set, stop the process.
    Join {
        detached: u32,
        cancel: bool,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StepWork {
    Run {
        /// Program and arguments, with `{0}` for the script's file. Empty for the default shell. On Windows, a
        /// script has one argument: the rest of the command line, which must not be quoted again.
        argv: Vec<String>,
        script: String,
        /// The working directory, relative to the workspace.
        cwd: String,
        /// Environment variables. If a name appears twice, the last value wins.
        env: Variables,
        /// Directories to prepend to `PATH`. The last directory has the highest priority.
        path: Vec<String>,
    },
    /// An action that is built into Troupe.
    Native {
        what: BuiltinAction,
        /// Selects version-specific behaviour. See [`domain::Action::Native`].
        version: u16,
        with: BTreeMap<String, String>,
        /// Environment variables. If a name appears twice, the last value wins.
        env: Variables,
        /// The saved state if this order runs the action's post-job hook. None if it runs the main part.
        post: Option<String>,
    },
    /// A step that runs in its own container.
    Docker {
        image: Image,
        /// If empty, the image's default entrypoint is used.
        entrypoint: String,
        args: Args,
        with: BTreeMap<String, String>,
        /// Environment variables. If a name appears twice, the last value wins.
        env: Variables,
        /// Directories to prepend to `PATH`. The last directory has the highest priority.
        path: Vec<String>,
    },
}

/// The image of a container step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Image {
    Name(String),
    /// An image that must be built from the action's Dockerfile.
    Dockerfile {
        /// None if the action is in the workspace.
        source: Option<Box<ActionSource>>,
        /// The action's directory in its repository.
        directory: String,
        /// The Dockerfile's path, relative to `directory`.
        file: String,
    },
}

/// The arguments of a container step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Args {
    /// One string in command-line syntax. If empty, the image's default arguments are used.
    Text(String),
    List(Vec<String>),
}

impl StepOrder {
    /// Returns true if the step opts in to the `set-env` and `add-path` commands. They are off by default,
    /// because anything that can print a line could use them.
    pub(super) fn allows_unsecure_commands(&self) -> bool {
        let (StepWork::Run { env, .. } | StepWork::Native { env, .. } | StepWork::Docker { env, .. }) =
            &self.what;
        let found = env.iter().rfind(|(name, _)| name == "ACTIONS_ALLOW_UNSECURE_COMMANDS");
        found.is_some_and(|(_, value)| value.trim().eq_ignore_ascii_case("true"))
    }
}

/// Asks the caller to look up an action at run time. See [`crate::compile_runtime_action`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ActionRequest {
    /// The step's index at each nesting level.
    pub step: Vec<usize>,
    pub late: DeferredAction,
    /// The step's unevaluated inputs, if a published action is to replace a built-in action.
    pub inputs: Variables,
    /// Whether the published action would check out anything but a commit that is named by its full id.
    pub checks_out_moving_ref: bool,
}

/// The result of looking up an action.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ActionLookup {
    /// The action's file in the workspace is identical to the one in the commit.
    Unchanged,
    /// The workspace has no action at that path.
    Absent,
    /// This action must run instead. Its files and runtime are ready.
    Other(Box<Action>),
    /// The action cannot be used. Holds the reason.
    Unusable(String),
}
