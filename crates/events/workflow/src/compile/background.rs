//! Compiles the steps that wait for background steps. A `parallel` step is shorthand for several background
//! steps followed by a wait step. Rules: actions/runner `JobExtension.cs`.

use domain::{Action, StepSpec};

use crate::diagnostic::{Position, excerpt};
use crate::diagnostic_list::Diagnostics;
use crate::model::{self, Located, Step};

/// Counts the steps, including the members of each `parallel` step.
pub(super) fn count_steps(steps: &[Step]) -> usize {
    let members = |step: &Step| match &step.action {
        model::Action::Parallel(members) => members.len(),
        _ => 0,
    };
    steps.len() + steps.iter().map(members).sum::<usize>()
}

/// Builds an action that waits for the background steps with these ids. Reports ids that are not in
/// `earlier`.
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

/// Builds an action that waits for all background steps from index `from` on. Skips the steps that an earlier
/// wait step already covers.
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

/// Reports an action that cannot run in the background. Only scripts and JavaScript actions can.
pub(super) fn check_can_run(action: &Action, at: Position, diags: &mut Diagnostics) {
    let kind = match action {
        Action::Wait { .. } => return diags.invalid(at, "a step in `parallel` must have `run` or `uses`"),
        Action::Composite { .. } => "a composite action",
        Action::Docker { .. } => "a container",
        Action::Program(program) if matches!(program.runtime, domain::Runtime::Container { .. }) => {
            "a container"
        }
        // Built-in actions need no warning, because they always terminate on their own.
        Action::Run { .. } | Action::Program(_) | Action::Native { .. } => return,
    };
    diags.warn(
        at,
        format!("{kind} cannot run in the background here, so the next step starts when this one has ended"),
    );
}
