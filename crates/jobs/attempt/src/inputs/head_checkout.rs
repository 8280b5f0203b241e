//! Lets a set-up check out a pull request's head. That commit is known before the job starts, so its files can be compared
//! with a snapshot like those of the merge.

use domain::{Action, BuiltinAction, Event, EventKind, JobSpec, StepSpec};
use workflow::contexts;

/// The values of `ref` that mean the event's own commit, without their spaces.
const HEADS: [&str; 2] =
    ["${{github.event.pull_request.head.sha}}", "${{github.event.pull_request.head.sha||github.sha}}"];

/// Returns the job without the input that [`find_head_ref`] has found.
pub(super) fn without_head_ref(spec: &JobSpec, index: usize) -> JobSpec {
    let mut spec = spec.clone();
    if let Action::Native { with, .. } = &mut spec.steps[0].action {
        with.remove(index);
    }
    spec
}

/// Returns the index of the `ref` among the inputs of the first step, if that step checks out `event.commit`.
pub(super) fn find_head_ref(spec: &JobSpec, event: &Event) -> Option<usize> {
    let is_head = |(name, value): &(String, String)| {
        name.eq_ignore_ascii_case("ref") && HEADS.contains(&value.replace(' ', "").as_str())
    };
    let first = spec.steps.first().filter(|step| matches!(step.condition.as_str(), "" | "success()"))?;
    let Action::Native { what: BuiltinAction::Checkout, with, .. } = &first.action else { return None };
    let index = with.iter().position(is_head)?;
    let head = contexts::text_at(&contexts::payload(event), &["pull_request", "head", "sha"]);
    let is_own_commit = head == event.commit || head.is_empty() && event.kind == EventKind::Push;
    // The repository's own actions were compiled from the merge. A step with an id could pass on its output `ref`.
    (is_own_commit && first.id.is_empty() && !spec.steps.iter().any(reads_action_late)).then_some(index)
}

fn reads_action_late(step: &StepSpec) -> bool {
    step.late.is_some()
        || matches!(&step.action, Action::Composite { steps, .. } if steps.iter().any(reads_action_late))
}
