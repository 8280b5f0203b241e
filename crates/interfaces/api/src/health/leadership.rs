//! Decides when a leader gives up its leadership, and who must not take over (docs/adr/0101). Does no I/O.

use std::collections::BTreeSet;

use actors::fitness::Obstacle;
use common::tasks::Task;
use domain::NodeId;

use super::assessment::{Facts, MemberFacts};

/// Returns why this node should not lead. `stalled_actor` has stalled again after its restart.
pub(super) fn reason_to_step_down(obstacles: &[Obstacle], stalled_actor: Option<&str>) -> Option<String> {
    let hinders_leader = |obstacle: &&Obstacle| match obstacle {
        // The leader needs the key for commit statuses and notifications.
        Obstacle::MissingKey(_) => true,
        _ => obstacle.proof().is_some_and(|proof| proof != Task::EngineProof),
    };

    let obstacle = obstacles.iter().find(hinders_leader).map(ToString::to_string);
    obstacle.or(stalled_actor.map(|actor| format!("its actor {actor} makes no progress")))
}

/// Returns the members that would lead no better. A follower's other proofs may fail because of the leader.
pub(super) fn unfit_to_lead(facts: &Facts) -> BTreeSet<NodeId> {
    let voters =
        BTreeSet::from_iter(facts.members.iter().filter(|member| member.votes).map(|member| member.id));
    let is_unfit = |member: &&MemberFacts| {
        let Some(checkup) = &member.checkup else { return false };
        let lacks_key = checkup.obstacles.iter().any(|obstacle| matches!(obstacle, Obstacle::MissingKey(_)));
        let has_own_fault = member
            .overdue_proofs()
            .any(|proof| matches!(proof, Task::FileProof | Task::ProcessorProof | Task::SyncProof));
        let unreached = checkup.link_faults.iter().filter(|(to, _)| voters.contains(to)).count();
        let lacks_majority = voters.len() - unreached <= voters.len() / 2;

        lacks_key || has_own_fault || lacks_majority || !member.stores_entries()
    };

    facts.members.iter().filter(is_unfit).map(|member| member.id).collect()
}
