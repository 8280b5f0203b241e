//! The name of a machine says whose it is, so that a restarted node needs only the driver's `list`. It has only small letters,
//! digits and `-`, which Tart, jails and ZFS all take. Pure.

use domain::{AttemptId, Fence, JobId, NodeId};

fn prefix(node: NodeId) -> String {
    format!("troupe-{:016x}-", node.0)
}

pub fn format(node: NodeId, AttemptId { job, number }: AttemptId, fence: Fence) -> String {
    format!("{}{}-{}-{number}-{}", prefix(node), job.run.to_string().to_lowercase(), job.index, fence.0)
}

/// Returns None for a machine that is not this node's.
pub fn parse(node: NodeId, name: &str) -> Option<(AttemptId, Fence)> {
    let parts = Vec::from_iter(name.strip_prefix(&prefix(node))?.split('-'));
    let [run, index, number, fence] = parts[..] else { return None };
    let job = JobId { run: run.to_uppercase().parse().ok()?, index: index.parse().ok()? };
    Some((AttemptId { job, number: number.parse().ok()? }, Fence(fence.parse().ok()?)))
}
