//! The order in which deliveries are given to nodes.

use std::collections::HashSet;
use std::sync::Arc;

use actors::internals::{Action, plan_actions};
use cluster_state::ClusterState;
use domain::{
    Delivery, DeliveryId, DeliveryState, Event, EventKind, Fence, NodeId, Release, RepoId, Timestamp,
};
use expansion::delivery::retry_delay;
use state_machine::Command;

const NODE: NodeId = NodeId(1);
const NOW: u64 = u64::MAX / 2;

fn delivery(state: DeliveryState, git_ref: &str, accepted: u64) -> Delivery {
    let event = Arc::new(Event {
        git_ref: git_ref.to_owned(),
        commit: accepted.to_string(),
        ..Event::new(EventKind::Push)
    });
    let accepted_at = Timestamp(1);
    let only_path = Arc::from("");
    Delivery {
        repo: RepoId(1),
        event,
        only_path,
        accepted_at,
        tries: 9,
        state,
        accepted: accepted.into(),
        may_repeat: false.into(),
        by: None.into(),
    }
}

fn waits(not_before: u64) -> DeliveryState {
    DeliveryState::Pending { not_before: Timestamp(not_before), reason: Arc::from("no such commit") }
}

fn expanding() -> DeliveryState {
    DeliveryState::Expanding { node: NODE, fence: Fence(1), since: Timestamp(NOW) }
}

fn state(deliveries: impl IntoIterator<Item = (u128, Delivery)>) -> ClusterState {
    let mut state = ClusterState { now: Timestamp(NOW), release: Release::SECOND, ..ClusterState::default() };
    for (id, delivery) in deliveries {
        state.deliveries.insert(DeliveryId(id), delivery);
        state.pending_deliveries.insert(DeliveryId(id), ());
    }
    state
}

/// The deliveries that are assigned to a node now.
fn given(state: &ClusterState, in_flight: &HashSet<DeliveryId>) -> Vec<u128> {
    let actions = plan_actions(state, &[NODE], &actors::queue::Options::default(), in_flight);
    let given = |action: Action| match action {
        Action::Propose(command) => match *command {
            Command::AssignExpansion(state_machine::AssignExpansion { delivery, .. }) => delivery.0,
            other => panic!("{other:?}"),
        },
        Action::Request { delivery, .. } => panic!("{delivery} is requested again"),
    };
    actions.into_iter().map(given).collect()
}

#[test]
fn waiting_and_running_deliveries_do_not_block_other_refs() {
    let later = (0..2000).map(|id| (id, delivery(waits(NOW + 1000), &format!("refs/heads/{id}"), 1)));
    let in_flight = (2000..4000).map(|id| (id, delivery(expanding(), &format!("refs/heads/{id}"), 1)));
    let due = [(4000, delivery(waits(1), "refs/heads/main", 1))];
    let state = state(later.chain(in_flight).chain(due));
    assert_eq!(given(&state, &(2000..4000).map(DeliveryId).collect()), [4000]);
}

#[test]
fn deliveries_of_a_ref_are_expanded_in_order_of_acceptance() {
    // Their ids come from the clocks of two nodes, so they do not give the order.
    let of = |state, accepted| delivery(state, "refs/heads/main", accepted);
    let row = state([(1, of(waits(2), 7)), (2, of(waits(1), 5)), (3, of(waits(1), 6))]);
    assert_eq!(given(&row, &HashSet::new()), [2]);
    let busy = state([(1, of(waits(2), 7)), (2, of(expanding(), 5))]);
    assert_eq!(given(&busy, &[DeliveryId(2)].into()), [0; 0]);
    // A dispatch of the same branch.
    let mut dispatch = of(waits(1), 4);
    dispatch.event =
        Arc::new(Event { git_ref: "main".to_owned(), ..Event::new(EventKind::WorkflowDispatch) });
    assert_eq!(given(&state([(5, dispatch), (2, of(waits(1), 5))]), &HashSet::new()), [5]);
    let mut follower = of(expanding(), 4);
    follower.event =
        Arc::new(Event { git_ref: "refs/heads/main".to_owned(), ..Event::new(EventKind::WorkflowRun) });
    let both = state([(1, follower), (2, of(waits(1), 5))]);
    assert_eq!(given(&both, &[DeliveryId(1)].into()), [2]);
}

#[test]
fn waiting_delivery_is_retried_once_before_a_later_one() {
    let pause = retry_delay(9).as_millis() as u64;
    let due = NOW - 10;
    let of = |tried: u64| {
        let waiting = delivery(waits(tried + pause), "refs/heads/main", 5);
        state([(1, waiting), (2, delivery(waits(due), "refs/heads/main", 6))])
    };
    assert_eq!(given(&of(due - 1), &HashSet::new()), [1]);
    assert_eq!(given(&of(due), &HashSet::new()), [2]);
    // Many failing deliveries each go before a new one once, not whenever they are due.
    let failing = (1..=5).map(|id| {
        let mut delivery = delivery(waits(NOW - 1), "refs/heads/main", id as u64);
        delivery.tries = 2;
        (id, delivery)
    });
    let mut new = delivery(waits(NOW - 5000), "refs/heads/main", 6);
    new.tries = 0;
    assert_eq!(given(&state(failing.chain([(6, new)])), &HashSet::new()), [6]);
}

/// Its last try ended a minute ago.
fn waiting_for_action(git_ref: &str, accepted: u64) -> Delivery {
    let not_before = Timestamp(NOW - 60_000 + retry_delay(9).as_millis() as u64);
    let reason = domain::action_wait_reason("git.example:8443", "ci.yml: timed out").into();
    delivery(DeliveryState::Pending { not_before, reason }, git_ref, accepted)
}

fn new_delivery(git_ref: &str, accepted: u64, age_millis: u64) -> Delivery {
    Delivery { tries: 0, ..delivery(waits(NOW - age_millis), git_ref, accepted) }
}

#[test]
fn new_push_waits_only_briefly_for_pushes_that_wait_for_an_action() {
    for (age_millis, next) in [(1000, 1), (31_000, 2)] {
        let older = waiting_for_action("refs/heads/main", 5);
        let both = state([(1, older), (2, new_delivery("refs/heads/main", 6, age_millis))]);
        assert_eq!(given(&both, &HashSet::new()), [next]);
    }
}

#[test]
fn tag_that_waits_for_an_action_is_tried_before_a_later_tag() {
    for age_millis in [1000, 31_000] {
        let older = waiting_for_action("refs/tags/v1", 5);
        let both = state([(1, older), (2, new_delivery("refs/tags/v2", 6, age_millis))]);
        assert_eq!(given(&both, &HashSet::new()), [1]);
    }

    let unhindered =
        state([(1, new_delivery("refs/tags/v1", 5, 0)), (2, new_delivery("refs/tags/v2", 6, 0))]);
    assert_eq!(given(&unhindered, &HashSet::new()), [1, 2]);
}
