//! Nodes that drain: for good, until a deadline, or because their process stops.

use super::{
    AttemptReport, ClusterState, Move, NODES, NodeId, Outcome, Progress, Refusal, Reply, Timestamp, World,
};

impl World {
    /// Drains a node with or without a deadline, lets it take jobs again, or lets its current process stop.
    pub(super) fn drain(&mut self, one: Move) -> Result<(), String> {
        let node = NodeId(1 + one.a % NODES);
        let drain = one.b.is_multiple_of(3);
        let until = (drain && one.b.is_multiple_of(2)).then(|| Timestamp(self.clock + one.a % 40));
        let boot = self.boots.get(&node).copied().ok_or("it never registered")?;
        let life = one.b.is_multiple_of(5).then_some(boot);
        match self.apply(state_machine::SetDrain { node, drain, until, boot: life })? {
            Reply::Done => {}
            other => return Err(format!("a drain was answered {other:?}")),
        }
        self.seen.left += u64::from(life.is_some() && drain);
        if drain || life.is_some() {
            return Ok(());
        }
        // Contradictory drains are refused.
        let until = Some(Timestamp(1));
        let earlier = domain::BootId(u64::MAX);
        let never = self.apply(state_machine::SetDrain { node, drain, until, boot: None })?;
        let late =
            self.apply(state_machine::SetDrain { node, drain: true, until: None, boot: Some(earlier) })?;
        match (&never, &late) {
            (Reply::Refused(Refusal::Invalid { .. }), Reply::Refused(Refusal::WrongState { .. })) => Ok(()),
            other => Err(format!("drains that make no sense were answered {other:?}")),
        }
    }

    /// Checks that a loss counts, unless the node's drain deadline had passed.
    pub(super) fn excused(&mut self, before: &ClusterState, report: &AttemptReport) -> Result<(), String> {
        let lost = matches!(report.what, Progress::Finished { outcome: Outcome::Lost, .. });
        let id = report.attempt.job;
        let (Some(job), Some(now)) = (before.jobs.get(&id), self.state.jobs.get(&id)) else { return Ok(()) };
        // The report was refused or repeated.
        if !lost || now.fence == job.fence {
            return Ok(());
        }
        let node = before.nodes.get(&report.node).ok_or("a report of nobody was taken")?;
        let over = node.is_past_drain_deadline(self.state.now);
        self.seen.excused += u64::from(over);
        let counted = now.losses - job.losses;
        if counted == u16::from(!over) {
            Ok(())
        } else {
            Err(format!("{counted} losses of {id} were counted; its node's time to drain was over: {over}"))
        }
    }
}
