//! Chooses the action of a step that is known only when the step is reached. Rules: actions/runner `ActionRunner.cs`.

use domain::{Action, LateAction, Level, StepSpec, Variables};
use serde::{Deserialize, Serialize};

use super::Course;
use super::evaluate::Evaluator;
use super::prepare::inputs_of;
use crate::built_in;
use crate::expression::Value;

/// An action that the caller must read. See [`crate::late_action`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Wanted {
    /// Identifies the step.
    pub step: Vec<usize>,
    pub late: LateAction,
    /// Those of a built-in action. Text.
    pub inputs: Variables,
}

/// What the caller has found.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Found {
    /// The workspace has the same file as the commit.
    Unchanged,
    /// The workspace has no action there.
    Absent,
    /// Its files and its runtime are in place.
    Other(Box<Action>),
    /// Why the action cannot be used.
    Unusable(String),
}

pub(super) enum Resolved {
    Unknown(Wanted),
    /// None if the step's own action runs.
    Known(Option<Action>),
}

impl Course {
    /// Answers [`super::Next::Read`].
    pub fn read(&mut self, step: Vec<usize>, found: Found) {
        self.found = Some((step, found));
    }

    pub(super) fn resolve(&mut self, step: &StepSpec, e: &Evaluator<'_>) -> Result<Resolved, String> {
        let Some(late) = step.late.as_deref() else { return Ok(Resolved::Known(None)) };
        let (mut lack, mut inputs) = ("", &Variables::new());
        if let Action::Native { what, with, .. } = &step.action {
            let github = e.contexts.get("github").unwrap_or(&Value::Null);
            let Some(found) = built_in::shortfall(*what, &inputs_of(*what, with, e)?, github) else {
                return Ok(Resolved::Known(None));
            };
            (lack, inputs) = (found, with);
        }
        let (path, index) = (self.path(), self.index());
        // A cancel may have made the course skip the step that an answer is for.
        let Some((_, found)) = self.found.take().filter(|(of, _)| *of == path) else {
            return Ok(Resolved::Unknown(Wanted { step: path, late: late.clone(), inputs: inputs.clone() }));
        };
        let warning = match (found, late) {
            (Found::Other(action), LateAction::Published { uses }) => {
                self.begin(index);
                self.say(index, &format!("the built-in action cannot {lack}, so {uses} itself runs"));
                return Ok(Resolved::Known(Some(*action)));
            }
            (Found::Other(action), _) => return Ok(Resolved::Known(Some(*action))),
            (Found::Unusable(why), LateAction::Published { .. }) => {
                let why = format!("the built-in action cannot {lack}, and {why}");
                // It would take the repository of that name from the run's own forge.
                if matches!(step.action, Action::Native { what: domain::Native::Checkout, .. }) {
                    return Err(why);
                }
                why
            }
            (Found::Unusable(why), _) => return Err(format!("{}: {why}", e.place)),
            (Found::Absent, LateAction::InWorkspace { path, digest: None, .. }) => {
                return Err(format!(
                    "{}: the workspace has no action.yml in {path:?}; check it out first, and use no link that leaves the workspace",
                    e.place
                ));
            }
            // Release 0.2 has run such steps.
            (Found::Absent, LateAction::InWorkspace { path, .. }) => format!(
                "the workspace has no action.yml in {path:?}, so that of the commit is used; on GitHub, this step fails \
                 unless actions/checkout comes first"
            ),
            (Found::Unchanged | Found::Absent, _) => return Ok(Resolved::Known(None)),
        };
        self.begin(index);
        self.say(index, &warning);
        self.annotations.note(index, Level::Warning, warning);
        Ok(Resolved::Known(None))
    }
}
