//! Collects what an attempt has used, for its report.

use domain::{MaterialKind, Materials, RunId, TrustLevel};

use crate::attempt_state::RunningAttempt;
use crate::node::materials::JOB_CONTAINER;
use crate::published::provider::ActionNeeds;

pub(super) async fn collect(running: &RunningAttempt) -> Materials {
    let RunningAttempt { node, inputs, task, log, .. } = running;
    let read = node.material_log(task.attempt).read().await;
    let is_unread = read
        .as_ref()
        .inspect_err(|error| tracing::warn!(%error, "cannot read what an attempt has used"))
        .is_err();
    let mut all = read.unwrap_or_default();
    // Expressions may have put secrets into these. The names of artifacts and actions are visible anyway.
    for one in all.iter_mut().filter(|one| !matches!(one.kind, MaterialKind::Artifact | MaterialKind::Action))
    {
        one.name = log.masked(&one.name);
        one.resolved = log.masked(&one.resolved);
    }
    all.extend(ActionNeeds::from_steps(&inputs.spec.steps).materials());
    all.extend(inputs.materials.iter().cloned());
    let mut materials = Materials::new(all);
    // A node of an earlier release has started the container, and has recorded nothing.
    let is_unrecorded = task.adopted
        && inputs.layout.is_isolated
        && materials.find(MaterialKind::Image, JOB_CONTAINER).is_none();
    materials.is_incomplete |= is_unread || is_unrecorded;
    materials
}

/// Returns the id for a rebuild, if the job asks for one. Nobody relies on the artifacts of forks, trials and runs in shadow.
pub(super) fn rebuild_id(RunningAttempt { inputs, .. }: &RunningAttempt) -> Option<RunId> {
    let is_trusted = inputs.event.trust() > TrustLevel::Fork && inputs.event.is_real();
    let is_wanted = *inputs.spec.reproduce && is_trusted && !inputs.is_builder && !inputs.is_rebuild;
    is_wanted.then(|| RunId::from_parts(clock::now(), rand::random()))
}
