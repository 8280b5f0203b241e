//! Checks that health says so whenever a peer cannot do its work.

use crate::faults::Class;
use crate::history::{Fault, HealthAnswer, MILLI, Nanos};

use super::facts::Facts;
use super::{Invariant, Judgement};

/// How long the nodes may take to notice a fault.
const TO_NOTICE: Nanos = 4_000 * MILLI;

pub(super) fn judge(facts: &Facts<'_>, judgement: &mut Judgement) {
    let history = facts.history;
    let peers = history.nodes.len() - history.workers;
    for fault in history.faults.iter().filter(|fault| disables_a_peer(fault, peers)) {
        let is_during = |answer: &&HealthAnswer| {
            answer.asked >= fault.began + TO_NOTICE && answer.answered + MILLI * 100 <= fault.ended
        };
        for answer in history.health.iter().filter(is_during) {
            judgement.check(Invariant::HealthTells, !answer.is_well, || {
                let after = (answer.asked - fault.began) / MILLI;
                let Fault { class, nodes, words, .. } = fault;
                format!(
                    "node-{} said well {after} ms into {} of {nodes:?} ({words})",
                    answer.node + 1,
                    class.name()
                )
            });
        }
    }
}

fn disables_a_peer(fault: &Fault, peers: usize) -> bool {
    let hit_peers = fault.nodes.iter().filter(|node| **node < peers).count();
    let disables = match fault.class {
        Class::Kill | Class::KillLeader | Class::Freeze | Class::PeersAway | Class::FullDisk => true,
        Class::CutLeader | Class::CutAll | Class::FarClock => true,
        // If all peers are on one side, only workers are cut off.
        Class::Split => hit_peers < peers,
        _ => false,
    };
    disables && hit_peers > 0 && fault.effect > 0
}

#[cfg(test)]
mod tests {
    use super::super::sample::{SECOND, Sample, found};
    use super::*;

    #[test]
    fn well_is_wrong_only_once_a_fault_has_lasted() {
        let with_answer = |class, second: u64, is_well| {
            let mut sample = Sample::new();
            let began = 10 * SECOND;
            let ended = 20 * SECOND;
            let fault = Fault { class, nodes: vec![1], words: String::new(), effect: 1, began, ended };
            sample.history.faults.push(fault);
            let asked = second * SECOND;
            sample.history.health.push(HealthAnswer { node: 0, asked, answered: asked + MILLI, is_well });
            found(&sample)
        };
        assert_eq!(with_answer(Class::Kill, 15, true), [Invariant::HealthTells]);
        for (class, second, is_well) in [
            (Class::Kill, 15, false),
            (Class::Kill, 12, true),
            (Class::Kill, 20, true),
            (Class::SlowDisk, 15, true),
        ] {
            assert_eq!(with_answer(class, second, is_well), [], "{class:?} at {second} s");
        }
    }
}
