//! Converts the steps that wait for background steps. `parallel` is short for background steps and a wait.
//! Rules: actions/runner `JobExtension.cs`.

use domain::{Action, StepSpec};

use crate::diagnostic::{Position, excerpt};
use crate::diagnostic_list::Diagnostics;
use crate::model::{self, Located, Step};

/// The number of steps once each `parallel` is written out.
pub(super) fn count(steps: &[Step]) -> usize {
    let members = |step: &Step| match &step.action {
        model::Action::Parallel(members) => members.len(),
        _ => 0,
    };
    steps.len() + steps.iter().map(members).sum::<usize>()
}

/// Waits for the background steps among `earlier` that have these ids.
pub(super) fn wait(
    ids: &[Located<String>],
    cancel: bool,
    earlier: &[StepSpec],
    diags: &mut Diagnostics,
) -> Action {
    let mut find = |id: &Located<String>| {
        let found =
            earlier.iter().position(|step| *step.background && step.id.eq_ignore_ascii_case(&id.value));
        if found.is_none() {
            diags.invalid(
                id.at,
                format!("no earlier step with `background: true` has the id {:?}", excerpt(&id.value)),
            );
        }
        found.map(|index| index as u16)
    };
    Action::Wait { steps: ids.iter().filter_map(&mut find).collect(), cancel }
}

/// Waits for the background steps from the index `from` on, except for those that another step has waited for.
pub(super) fn wait_for_rest(earlier: &[StepSpec], from: usize) -> Action {
    let is_covered = |index: &u16| {
        earlier.iter().any(|step| matches!(&step.action, Action::Wait { steps, .. } if steps.contains(index)))
    };
    let background = (from..earlier.len()).filter(|index| *earlier[*index].background);
    Action::Wait {
        steps: background.map(|index| index as u16).filter(|index| !is_covered(index)).collect(),
        cancel: false,
    }
}

/// Only scripts and JavaScript actions can run beside other steps.
pub(super) fn check(action: &Action, at: Position, diags: &mut Diagnostics) {
    let kind = match action {
        Action::Wait { .. } => return diags.invalid(at, "a step in `parallel` must have `run` or `uses`"),
        Action::Composite { .. } => "a composite action",
        Action::Docker { .. } => "a container",
        Action::Program(program) if matches!(program.runtime, domain::Runtime::Container { .. }) => {
            "a container"
        }
        // Built-in actions always end by themselves.
        Action::Run { .. } | Action::Program(_) | Action::Native { .. } => return,
    };
    diags.warn(
        at,
        format!("{kind} cannot run in the background here, so the next step starts when this one has ended"),
    );
}
