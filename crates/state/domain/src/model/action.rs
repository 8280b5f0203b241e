//! Describes the actions that workflow steps use, as stored in a job's specification.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::Variables;

/// Where to fetch an action from another repository. The ref is resolved when the run is created, so all
/// jobs, reruns and nodes use the same commit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActionSource {
    /// The repository as the workflow names it: `OWNER/NAME`, or a URL.
    pub repository: String,
    /// The ref in the workflow.
    pub git_ref: String,
    /// Never contains credentials. Empty for the run's own repository, which `$/` names.
    pub clone_url: String,
    pub commit: String,
}

impl ActionSource {
    #[must_use]
    pub fn is_own_repository(&self) -> bool {
        self.clone_url.is_empty() && !self.commit.is_empty()
    }

    /// Returns `REPOSITORY@REF`, as written in the workflow.
    #[must_use]
    pub fn reference(&self) -> String {
        format!("{}@{}", self.repository, self.git_ref)
    }

    /// Returns the action's checkout directory, relative to the actions directory. The path includes the
    /// commit.
    #[must_use]
    pub fn directory(&self) -> String {
        let name = self.repository.split_once("://").map_or(self.repository.as_str(), |(_, name)| name);
        format!("{name}/{}", self.commit)
    }
}

/// An action that brings its own program: a JavaScript or a Docker container action.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Program {
    /// None if the action is in the workspace.
    pub source: Option<ActionSource>,
    /// The action's directory in its repository. Empty for the root.
    pub path: String,
    /// The action's inputs, with defaults filled in. Values may contain expressions.
    pub inputs: Variables,
    pub runtime: Runtime,
    pub pre: ActionHook,
    /// The action's script file, or its container's entrypoint. Empty to use the image's own entrypoint.
    pub main: String,
    pub post: ActionHook,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Runtime {
    Node {
        /// The major version of Node.js.
        version: u16,
    },
    Container {
        /// `docker://IMAGE`, or the path of a Dockerfile in the action's directory.
        image: String,
        /// May contain expressions. None for the image's own command.
        args: Option<Vec<String>>,
        /// May contain expressions.
        env: Variables,
    },
}

/// An action's `pre` or `post` program.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActionHook {
    /// A script file or an entrypoint, like [`Program::main`]. Empty if the action has no such hook.
    pub program: String,
    /// An expression without `${{ }}`. Empty means `always()`.
    pub condition: String,
}

/// An action that a run uses, with the commit that its ref resolved to when the run was created.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PinnedAction {
    /// `REPOSITORY@REF`.
    pub uses: Arc<str>,
    pub commit: Arc<str>,
}

/// The commit of each action that a workflow may use, by `owner/name@REF`.
pub type LockedActions = BTreeMap<String, String>;

/// An action whose definition is read only when the job reaches its step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeferredAction {
    /// `uses: ./PATH`. Earlier steps may have created, changed or moved the action's files.
    InWorkspace {
        /// The action's directory. Empty for the workspace itself.
        path: String,
        /// The step's inputs, without defaults. May contain expressions.
        with: Variables,
        /// A digest of the action's metadata file when the workflow was expanded. None if the commit has
        /// no such file.
        digest: Option<[u8; 32]>,
        /// None if `actions.lock` does not cover the workflow.
        locked: Option<Arc<LockedActions>>,
    },
    /// The upstream version of a built-in action. Used for inputs that the built-in version does not support.
    Published { uses: String },
}
