//! The names of a driver's machines.

use agent_executor::names::{format, parse};
use domain::{AttemptId, Fence, JobId, NodeId};

#[test]
fn name_leads_back_to_its_attempt_only_on_its_node() {
    let attempt = AttemptId { job: JobId { run: domain::RunId(u128::MAX / 3), index: 4 }, number: 2 };
    let name = format(NodeId(7), attempt, Fence(99));
    assert_eq!(parse(NodeId(7), &name), Some((attempt, Fence(99))));
    assert_eq!(parse(NodeId(8), &name), None);
    assert_eq!(parse(NodeId(7), "macos-base"), None);
}
