//! Converts the action of a step when the step is reached. See [`LateAction`].

use domain::{Action, LateAction, Variables};

use super::uses::{Unfolding, published, unfold};
use crate::complaints::Complaints;
use crate::diagnostic::At;
use crate::library::{Library, Place, Used};
use crate::model::{Files, Located};

/// The `digest` of [`LateAction::InWorkspace`] for the action that `files` has at this path. Parses nothing.
#[must_use]
pub fn digest_of_action(path: &str, files: &dyn Files) -> Option<[u8; 32]> {
    Used::new(&Library::new(files)).digest(&Place { source: None, path: path.to_owned() })
}

/// Reads an action. `files` has the workspace in place of a commit, and `inputs` are those of the built-in action,
/// if the step has one.
///
/// # Errors
/// The first thing that is wrong with the action, or with one that it uses.
pub fn late_action(late: &LateAction, inputs: &Variables, files: &dyn Files) -> Result<Action, String> {
    let library = Library::new(files);
    let used = Used::new(&library);
    let (mut unfolding, mut c) = (Unfolding::new(&used, None), Complaints::default());
    let located = |value: &String| Located { at: At::START, value: value.clone() };
    let action = match late {
        LateAction::InWorkspace { path, with, .. } => {
            let place = Place { source: None, path: path.clone() };
            unfold(place, &located(path), with.clone(), &mut unfolding, &mut c)
        }
        LateAction::Published { uses } => published(&located(uses), inputs.clone(), &mut unfolding, &mut c),
    };
    match c.sorted().into_iter().next() {
        Some(first) => Err(first.message),
        None => action.ok_or_else(|| "cannot read the action".to_owned()),
    }
}
