//! Health checks of the nodes' proofs of progress, and of the links between peers (docs/adr/0101). Does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use actors::checkup::TaskReport;
use common::tasks::Task;
use domain::NodeId;
use raft_store::LinkFault;

use super::assessment::Severity::{Notice, Warning};
use super::assessment::{Facts, Finding, MemberFacts, join_names};
use super::node_checks::checkups;
use super::task_checks::{finding, task_reports};

/// A sync that takes this long is worth a notice.
const SLOW_SYNC_MILLIS: u64 = 1000;
/// With syncs this slow, it is chance which peer is late: a try may first wait for a sync that is under way.
const MARGINAL_SYNC_MILLIS: u64 = 2000;
/// The proofs that all peers can fail for one reason, such as a slow disk that they share.
const SHARED_PROOFS: [Task; 4] = [Task::ProcessorProof, Task::SyncProof, Task::EngineProof, Task::ApplyProof];

impl MemberFacts {
    fn reports(&self) -> impl Iterator<Item = &TaskReport> {
        self.checkup.iter().flat_map(|checkup| checkup.tasks.iter())
    }

    /// A member that the leader does not hear may still answer this node.
    pub(super) fn may_run(&self) -> bool {
        self.answers || self.checkup.is_some()
    }

    pub(super) fn overdue_proofs(&self) -> impl Iterator<Item = Task> {
        self.reports().filter(|report| report.is_lasting).filter_map(TaskReport::proof)
    }

    pub(super) fn late_proofs(&self) -> impl Iterator<Item = Task> {
        self.reports().filter(|report| report.failing_since.is_some()).filter_map(TaskReport::proof)
    }

    /// Returns whether a proof is overdue, and not just slow: no try has ended since it was last renewed.
    pub(super) fn stands_still_in(&self, proof: Task) -> bool {
        let stands_still =
            |report: &TaskReport| report.is_lasting && report.succeeded_at <= report.failing_since;
        self.reports().any(|report| report.name == proof.rules().name && stands_still(report))
    }

    fn is_late_with(&self, proof: Task) -> bool {
        let needs_disk = matches!(proof, Task::SyncProof | Task::ApplyProof);
        let has_slow_disk =
            self.checkup.as_ref().is_some_and(|checkup| *checkup.sync_millis >= MARGINAL_SYNC_MILLIS);

        self.late_proofs().any(|late| late == proof) || (needs_disk && has_slow_disk)
    }
}

impl Facts {
    /// Returns the proofs with which every peer that has answered is late, if most voters have. Shutting a node
    /// out for one of them would help nobody.
    #[must_use]
    pub fn shared_faults(&self) -> BTreeSet<Task> {
        let voters = self.members.iter().filter(|member| member.votes).count();
        let has_majority = checkups(self).filter(|(member, _)| member.votes).count() > voters / 2;

        let is_shared = |proof: &Task| checkups(self).all(|(member, _)| member.is_late_with(*proof));
        SHARED_PROOFS.into_iter().filter(|proof| has_majority && is_shared(proof)).collect()
    }

    /// Returns the voters whose disks stand still, if the others that run are no majority.
    pub(super) fn disks_that_stop_changes(&self) -> Vec<&str> {
        let voters = || self.members.iter().filter(|member| member.votes);
        let stalled = Vec::from_iter(voters().filter(|member| member.stands_still_in(Task::SyncProof)));
        let storing = voters().filter(|member| member.may_run() && !member.stands_still_in(Task::SyncProof));

        let has_majority = storing.count() > voters().count() / 2;
        stalled.into_iter().filter(|_| !has_majority).map(|member| member.name.as_str()).collect()
    }

    /// Returns whether a member runs, and the checks of this file say why the leader does not hear it.
    pub(super) fn explains_silence_of(&self, member: &MemberFacts) -> bool {
        let is_closed = |(_, target, fault): (_, &MemberFacts, &LinkFault)| {
            target.id == member.id && matches!(fault, LinkFault::Broken(_))
        };
        member.stands_still_in(Task::SyncProof) || self.link_faults().any(is_closed)
    }

    /// Lists the faulty links between members that run, as caller, target and fault.
    fn link_faults(&self) -> impl Iterator<Item = (&MemberFacts, &MemberFacts, &LinkFault)> {
        let running =
            move |id: NodeId| self.members.iter().find(|member| member.id == id && member.may_run());
        checkups(self).filter(|(caller, _)| caller.answers).flat_map(move |(caller, checkup)| {
            checkup.link_faults.iter().filter_map(move |(to, fault)| Some((caller, running(*to)?, fault)))
        })
    }

    /// Takes voters out of `voters` until all links between the others work. Those with the most faults go first.
    pub(super) fn keep_well_linked(&self, voters: &mut BTreeSet<NodeId>) {
        loop {
            let mut faults = BTreeMap::<NodeId, usize>::new();
            for (caller, target, _) in self.link_faults() {
                if voters.contains(&caller.id) && voters.contains(&target.id) {
                    *faults.entry(caller.id).or_default() += 1;
                    *faults.entry(target.id).or_default() += 1;
                }
            }

            let Some((worst, _)) = faults.into_iter().max_by_key(|(_, count)| *count) else { return };
            voters.remove(&worst);
        }
    }
}

/// Names the first overdue proof of each node, and the disks that are slow.
pub(super) fn progress(facts: &Facts) -> Vec<Finding> {
    // The check `quorum` explains why no node can make changes.
    let is_explained = |proof| !facts.has_leader && matches!(proof, Task::ChangeProof | Task::ApplyProof);
    let mut overdue = Vec::new();
    for (node, report) in task_reports(facts).into_iter().filter(|(_, report)| report.is_lasting) {
        overdue
            .extend(report.proof().filter(|proof| !is_explained(*proof)).map(|proof| (node, proof, report)));
    }
    overdue.sort_by_key(|&(node, proof, _)| (node, proof));
    overdue.dedup_by_key(|(node, ..)| *node);

    let mut by_proof = BTreeMap::<_, Vec<_>>::new();
    for (node, proof, report) in overdue {
        by_proof.entry(proof).or_default().push((node, report));
    }

    by_proof.values().filter_map(|reports| finding(facts, reports)).chain(slow_disks(facts)).collect()
}

fn slow_disks(facts: &Facts) -> impl Iterator<Item = Finding> {
    let slow = checkups(facts).filter(|(_, checkup)| *checkup.sync_millis >= SLOW_SYNC_MILLIS);
    slow.map(|(member, checkup)| {
        let problem = format!("the disk of {} is slow: a sync took {} ms", member.name, *checkup.sync_millis);
        let advice = "put node.data_dir on a faster disk, or on one that jobs do not write to";
        Finding::new(Notice, problem, advice).with_nodes(&[&member.name])
    })
}

pub(super) fn links(facts: &Facts) -> Vec<Finding> {
    let mut broken = BTreeMap::<&str, Vec<(&str, &str)>>::new();
    let mut slow = BTreeMap::<[&str; 2], u64>::new();
    for (caller, target, fault) in facts.link_faults() {
        match fault {
            LinkFault::Broken(why) => broken.entry(&target.name).or_default().push((&caller.name, why)),
            LinkFault::Slow { round_trip_millis } => {
                let mut ends = [caller.name.as_str(), target.name.as_str()];
                ends.sort_unstable();
                slow.insert(ends, *round_trip_millis);
            }
        }
    }

    let broken = broken.into_iter().map(|(target, callers)| {
        let (names, errors): (Vec<_>, Vec<_>) = callers.into_iter().unzip();
        let problem = format!("{target} takes no connections from {}: {}", join_names(&names), errors[0]);
        let advice = "check the firewalls and the MTU on the way to its cluster port, and the open files of these nodes";
        Finding::new(Warning, problem, advice).with_nodes(&[&[target], &names[..]].concat())
    });
    let slow = slow.into_iter().map(|(ends, millis)| {
        let problem =
            format!("the round trip between {} takes {millis} ms, which is too long", join_names(&ends));
        let election = (millis * 2).next_multiple_of(100);
        let advice =
            format!("move a peer, or set raft.election_ms = {election} on all peers and restart them");
        Finding::new(Warning, problem, advice).with_nodes(&ends)
    });
    broken.chain(slow).collect()
}
