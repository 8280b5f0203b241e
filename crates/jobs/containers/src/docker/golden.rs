//! Labels and names that the first release gave the engine. A node finds its containers by them, so they must
//! not change.

use std::collections::HashMap;

use bollard::models::{ContainerSummary, ContainerSummaryStateEnum};
use domain::{AttemptId, Fence, NodeId, RepoId};

use super::labels::{container_labels, parse_container};
use super::networks::network_name;
use super::{body, lifecycle};
use crate::{ContainerId, ContainerRole, ListedContainer, ListedState};

fn attempt() -> AttemptId {
    AttemptId { job: fixtures::golden::JOB.parse().expect("a job"), number: 1 }
}

const NODE: NodeId = NodeId(0x36f3_3b88_493a_e2b8);

#[test]
fn container_labels_match_the_first_release() {
    let labels = [
        ("troupe.attempt", "01MA3M635FBJY7S96667M2C5MV.0/1"),
        ("troupe.fence", "9"),
        ("troupe.node", "36f33b88493ae2b8"),
        ("troupe.part", "job"),
        ("troupe.slot", "0"),
    ];
    let labels: HashMap<_, _> = labels.map(|(name, text)| (name.to_owned(), text.to_owned())).into();
    let attempt = attempt();
    let fence = Fence(9);
    assert_eq!(container_labels(NODE, attempt, fence, 0, &ContainerRole::Job), labels);
    let container = ContainerSummary {
        id: Some("x".to_owned()),
        labels: Some(labels),
        state: Some(ContainerSummaryStateEnum::RUNNING),
        ..Default::default()
    };
    let id = ContainerId("x".to_owned());
    let part = ContainerRole::Job;
    let slot = Some(0);
    let state = ListedState::Running;
    assert_eq!(parse_container(container), Some(ListedContainer { id, attempt, fence, part, slot, state }));
}

#[test]
fn engine_names_match_the_first_release() {
    let attempt = attempt();
    assert_eq!(
        lifecycle::container_name(attempt, &ContainerRole::Job),
        "troupe-01MA3M635FBJY7S96667M2C5MV.0-1"
    );
    let service = ContainerRole::Service("db".to_owned());
    assert_eq!(
        lifecycle::container_name(attempt, &service),
        "troupe-01MA3M635FBJY7S96667M2C5MV.0-1-service-db"
    );
    let bridge = network_guard::Bridge {
        node: NODE,
        used_by: network_guard::BridgeUse::Slot(0),
        is_restricted: false,
    };
    assert_eq!(network_name(bridge), "troupe-36f33b88493ae2b8-slot-0");
    let repo = RepoId(attempt.job.run.0);
    assert_eq!(body::volume(NODE, repo, "data"), "troupe-36f33b88493ae2b8-01MA3M635FBJY7S96667M2C5MV-data");
}
