//! Labels and names that the first release gave the engine. A node finds its containers by them, so they must
//! not change.

use std::collections::HashMap;

use bollard::models::{ContainerSummary, ContainerSummaryStateEnum};
use domain::{AttemptId, Fence, NodeId, RepoId};

use super::networks::network_of;
use super::{ContainerId, Found, FoundState, Part, beside, body, found};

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
    let (attempt, fence) = (attempt(), Fence(9));
    assert_eq!(body::labels(NODE, (attempt, fence, 0), &Part::Job), labels);
    let container = ContainerSummary {
        id: Some("x".to_owned()),
        labels: Some(labels),
        state: Some(ContainerSummaryStateEnum::RUNNING),
        ..Default::default()
    };
    let (id, part, slot, state) = (ContainerId("x".to_owned()), Part::Job, Some(0), FoundState::Running);
    assert_eq!(found(container), Some(Found { id, attempt, fence, part, slot, state }));
}

#[test]
fn engine_names_match_the_first_release() {
    let attempt = attempt();
    assert_eq!(beside::named(attempt, &Part::Job), "troupe-01MA3M635FBJY7S96667M2C5MV.0-1");
    let service = Part::Service("db".to_owned());
    assert_eq!(beside::named(attempt, &service), "troupe-01MA3M635FBJY7S96667M2C5MV.0-1-service-db");
    assert_eq!(network_of(NODE, 0), "troupe-36f33b88493ae2b8-slot-0");
    let repo = RepoId(attempt.job.run.0);
    assert_eq!(body::volume(NODE, repo, "data"), "troupe-36f33b88493ae2b8-01MA3M635FBJY7S96667M2C5MV-data");
}
