//! Resolves actions that are known only when their step is reached. Rules: actions/runner `ActionRunner.cs`.

use domain::{Action, AnnotationLevel, DeferredAction, StepSpec, Variables};

use super::StepSequencer;
use super::error::StepError;
use super::evaluate::Evaluator;
use super::order::{ActionLookup, ActionRequest};
use super::prepare::evaluate_built_in_inputs;
use crate::built_in;
use crate::expression::Value;

pub(super) enum ActionResolution {
    Unknown(ActionRequest),
    /// Holds the replacement action, or None if the step's compiled action runs.
    Known(Option<Action>),
}

impl StepSequencer {
    /// Supplies the result of the lookup that [`super::NextAction::Read`] requested.
    pub fn provide_action(&mut self, step: Vec<usize>, found: ActionLookup) {
        self.lookup_result = Some((step, found));
    }

    pub(super) fn resolve_action(
        &mut self,
        step: &StepSpec,
        e: &Evaluator<'_>,
    ) -> Result<ActionResolution, StepError> {
        let Some(late) = step.late.as_deref() else { return Ok(ActionResolution::Known(None)) };
        let mut lack = "";
        let mut inputs = &Variables::new();
        let mut checks_out_moving_ref = false;
        if let Action::Native { what, with, .. } = &step.action {
            let github = e.contexts.get("github").unwrap_or(&Value::Null);
            let values = evaluate_built_in_inputs(*what, with, e)?;
            let Some(found) = built_in::unsupported_feature(*what, &values, github) else {
                return Ok(ActionResolution::Known(None));
            };
            lack = found;
            inputs = with;
            let git_ref = values.iter().find(|(name, _)| name.eq_ignore_ascii_case("ref"));
            checks_out_moving_ref = *what == domain::BuiltinAction::Checkout
                && !git_ref.is_some_and(|(_, value)| common::text::is_commit_id(value.trim()));
        }
        let path = self.path();
        let index = self.top_level_index();
        // Ignore a result for another step. The sequencer may have skipped that step because of a cancel.
        let Some((_, found)) = self.lookup_result.take().filter(|(of, _)| *of == path) else {
            return Ok(ActionResolution::Unknown(ActionRequest {
                step: path,
                late: late.clone(),
                inputs: inputs.clone(),
                checks_out_moving_ref,
            }));
        };
        let warning = match (found, late) {
            (ActionLookup::Other(action), DeferredAction::Published { uses }) => {
                self.report_started(index);
                self.log_message(index, &format!("the built-in action cannot {lack}, so {uses} itself runs"));
                return Ok(ActionResolution::Known(Some(*action)));
            }
            (ActionLookup::Other(action), _) => return Ok(ActionResolution::Known(Some(*action))),
            (ActionLookup::Unusable(lookup), DeferredAction::Published { .. }) => {
                let error = StepError::NoPublishedAction { feature: lack, lookup };
                // Do not fall back to the built-in checkout: it would fetch a repository of the same name
                // from the run's own forge.
                if matches!(step.action, Action::Native { what: domain::BuiltinAction::Checkout, .. }) {
                    return Err(error);
                }
                error.to_string()
            }
            (ActionLookup::Unusable(lookup), _) => {
                return Err(StepError::UnusableAction { place: e.place.clone(), lookup });
            }
            (ActionLookup::Absent, DeferredAction::InWorkspace { path, digest: None, .. }) => {
                return Err(StepError::NotInWorkspace { place: e.place.clone(), path: path.clone() });
            }
            // Only warn, to stay compatible with release 0.2, which runs such steps.
            (ActionLookup::Absent, DeferredAction::InWorkspace { path, .. }) => format!(
                "the workspace has no action.yml in {path:?}, so that of the commit is used; on GitHub, this step fails \
                 unless actions/checkout comes first"
            ),
            (ActionLookup::Unchanged | ActionLookup::Absent, _) => return Ok(ActionResolution::Known(None)),
        };
        self.report_started(index);
        self.log_message(index, &warning);
        self.annotations.add_message(index, AnnotationLevel::Warning, warning);
        Ok(ActionResolution::Known(None))
    }
}
