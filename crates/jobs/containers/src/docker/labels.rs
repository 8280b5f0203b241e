//! The labels by which a node finds its containers again.

use std::collections::HashMap;

use bollard::models::{ContainerSummary, ContainerSummaryStateEnum};
use domain::{AttemptId, Fence, NodeId};

use crate::{ContainerId, ContainerRole, ListedContainer, ListedState};

pub(super) const NODE: &str = "troupe.node";
pub(super) const ATTEMPT: &str = "troupe.attempt";
pub(super) const FENCE: &str = "troupe.fence";
pub(super) const SLOT: &str = "troupe.slot";
/// The container's role in its attempt: job, service, step or engine. Containers from release 0.1 lack this
/// label.
pub(super) const PART: &str = "troupe.part";
/// The volume label that holds the owning repository's id.
pub(super) const REPO: &str = "troupe.repo";

/// Marks a container that was started before its job was known. Labels cannot change, so its name says which attempt
/// has claimed it.
pub(super) const WARM: &str = "troupe.warm";

pub(super) fn claimed_name(attempt: AttemptId, fence: Fence) -> String {
    format!("troupe-{}-{}-fence-{fence}", attempt.job, attempt.number)
}

/// Returns the attempt that has claimed a warm container.
pub(super) fn claimant(container: &ContainerSummary) -> Option<(AttemptId, Fence)> {
    container.names.iter().flatten().find_map(|name| {
        let (attempt, fence) = name.trim_start_matches('/').strip_prefix("troupe-")?.split_once("-fence-")?;
        Some((attempt.replace('-', "/").parse().ok()?, Fence(fence.parse().ok()?)))
    })
}

pub(super) fn container_labels(
    node: NodeId,
    attempt: AttemptId,
    fence: Fence,
    slot: u16,
    part: &ContainerRole,
) -> HashMap<String, String> {
    let labels = [
        (NODE, node.to_string()),
        (ATTEMPT, attempt.to_string()),
        (FENCE, fence.to_string()),
        (SLOT, slot.to_string()),
        (PART, part.to_string()),
    ];
    labels.map(|(k, v)| (k.to_owned(), v)).into()
}

/// Parses a container's labels. Existing labels must keep their format, so put new information in new labels.
pub(super) fn parse_container(container: ContainerSummary) -> Option<ListedContainer> {
    let labels = container.labels.as_ref()?;
    let (attempt, fence) = match labels.get(ATTEMPT)?.as_str() {
        "" if labels.contains_key(WARM) => claimant(&container)?,
        attempt => (attempt.parse().ok()?, Fence(labels.get(FENCE)?.parse().ok()?)),
    };
    let part = labels.get(PART).map_or(Ok(ContainerRole::Job), |part| part.parse()).ok()?;
    let state = match container.state? {
        ContainerSummaryStateEnum::CREATED => ListedState::Created,
        ContainerSummaryStateEnum::PAUSED => ListedState::Paused,
        ContainerSummaryStateEnum::EXITED | ContainerSummaryStateEnum::DEAD => ListedState::Ended,
        _ => ListedState::Running,
    };
    let slot = labels.get(SLOT).and_then(|slot| slot.parse().ok());
    Some(ListedContainer { id: ContainerId(container.id?), attempt, fence, part, slot, state })
}
