//! Published actions, as a job's specification has them.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::Variables;

/// The files of an action from another repository. The commit was found when the run was created, so all jobs,
/// reruns and nodes use the same one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActionSource {
    /// The repository as the workflow names it: `OWNER/NAME`, or a URL.
    pub repository: String,
    /// The ref in the workflow.
    pub git_ref: String,
    /// Without credentials.
    pub clone_url: String,
    pub commit: String,
}

impl ActionSource {
    /// The repository and its ref, as in the workflow.
    #[must_use]
    pub fn reference(&self) -> String {
        format!("{}@{}", self.repository, self.git_ref)
    }

    /// The directory for its files, relative to that of all actions. Different commits have different ones.
    #[must_use]
    pub fn directory(&self) -> String {
        let name = self.repository.split_once("://").map_or(self.repository.as_str(), |(_, name)| name);
        format!("{name}/{}", self.commit)
    }
}

/// An action that brings its own program: a JavaScript or a Docker container action.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Program {
    /// None if the action is in the run's own repository.
    pub source: Option<ActionSource>,
    /// The action's directory in its repository. Empty for the root.
    pub path: String,
    /// Includes the defaults. May contain expressions.
    pub inputs: Variables,
    pub runtime: Runtime,
    pub pre: ActionHook,
    /// A file of the action, or the entrypoint of its container. Empty for the image's own entrypoint.
    pub main: String,
    pub post: ActionHook,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Runtime {
    Node {
        /// The major version.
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
    /// As [`Program::main`]. Empty if there is nothing to do.
    pub program: String,
    /// An expression without `${{ }}`. Empty means `always()`.
    pub condition: String,
}

/// An action that a run uses, with the commit that its ref named when the run was created.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PinnedAction {
    /// `REPOSITORY@REF`.
    pub uses: Arc<str>,
    pub commit: Arc<str>,
}

/// What is needed to read a step's action when the step is reached.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeferredAction {
    /// `uses: ./PATH`. Earlier steps may have written, changed or moved it.
    InWorkspace {
        /// The action's directory. Empty for the workspace itself.
        path: String,
        /// The step's inputs, without defaults. May contain expressions.
        with: Variables,
        /// The SHA-256 of the file from which the step's action was made. None if the commit has no such file.
        digest: Option<[u8; 32]>,
    },
    /// The published form of a built-in action, for inputs that only it understands.
    Published { uses: String },
}
