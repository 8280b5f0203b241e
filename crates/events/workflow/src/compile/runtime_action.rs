//! Compiles a step's action at run time, when the job reaches the step. See [`DeferredAction`].

use domain::{Action, ActionSource, DeferredAction, Variables};

use super::uses::{ActionInliner, compile_published_action, inline_action};
use crate::diagnostic::{Diagnostic, Position};
use crate::diagnostic_list::Diagnostics;
use crate::file_cache::{ActionLocation, FileCache, FileTracker, Origin};
use crate::model::{Files, Located};

/// Why a deferred action cannot run.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RuntimeActionError {
    /// The position is left out, because the step's own position is not known here.
    #[error("{}", .0.message)]
    Invalid(Diagnostic),
    #[error("cannot read the action")]
    Unreadable,
}

/// Hashes the definition file of the action at `path` without parsing it. The result can be compared with the
/// `digest` of [`DeferredAction::InWorkspace`].
#[must_use]
pub fn digest_of_action(path: &str, files: &dyn Files) -> Option<[u8; 32]> {
    FileTracker::new(&FileCache::new(files)).digest(&ActionLocation { source: None, path: path.to_owned() })
}

/// Reads and compiles a deferred action. `files` must serve the job's workspace rather than a commit.
/// `inputs` are the step's inputs when a published action replaces a built-in action. `own_source` is what `$/` means.
///
/// # Errors
/// Returns the first error in the action or in any action that it uses.
pub fn compile_runtime_action(
    late: &DeferredAction,
    inputs: &Variables,
    own_source: Option<ActionSource>,
    files: &dyn Files,
) -> Result<Action, RuntimeActionError> {
    let cache = FileCache::new(files).with_own_source(own_source);
    let used = FileTracker::new(&cache);
    let mut inliner = ActionInliner::new(&used, Origin::default());
    let mut diags = Diagnostics::default();
    let located = |value: &String| Located { at: Position::START, value: value.clone() };
    let action = match late {
        DeferredAction::InWorkspace { path, with, locked, .. } => {
            inliner.locked = Ok(locked.clone()).into();
            let place = ActionLocation { source: None, path: path.clone() };
            inline_action(place, &located(path), with.clone(), &mut inliner, &mut diags)
        }
        DeferredAction::Published { uses } => {
            compile_published_action(&located(uses), inputs.clone(), &mut inliner, &mut diags)
        }
    };
    match diags.into_errors().into_iter().next() {
        Some(first) => Err(RuntimeActionError::Invalid(first)),
        None => action.ok_or(RuntimeActionError::Unreadable),
    }
}
