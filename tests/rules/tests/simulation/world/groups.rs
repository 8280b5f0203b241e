//! Features of workflows beyond plain graphs of jobs: groups, undecided jobs, concurrency and approval.

use std::sync::Arc;

use domain::{Concurrency, JobDecision, JobForm, NewJob, NewRun, SpecBytes};

use super::{Move, Reply, World, new_job, pick};

/// Sometimes a concurrency group. There are only two, so that runs and jobs meet in them.
fn concurrency(bits: u64) -> Option<Concurrency> {
    let group = format!("G{}", bits % 2);
    let cancel_in_progress = bits & 4 == 0;
    let queue_all = bits & 8 == 0;
    bits.is_multiple_of(5).then_some(Concurrency {
        group,
        cancel_in_progress,
        queue_all,
        may_cancel: false.into(),
    })
}

/// Adds features to a run. Some jobs become undecided, may fail, or join a concurrency group. The run may
/// also get a group of jobs.
pub(super) fn enrich(run: &mut NewRun, one: Move) {
    let bits = |index: usize| one.a.rotate_left(11 * index as u32 + 3);
    run.concurrency = concurrency(bits(9));
    for (index, job) in run.jobs.iter_mut().enumerate() {
        let bits = bits(index);
        job.may_fail = bits.is_multiple_of(7);
        job.concurrency = concurrency(bits >> 8);
        job.environment = bits.is_multiple_of(6).then(|| format!("Env{}", bits % 2));
        job.spread = bits.is_multiple_of(3);
        job.form = if bits.is_multiple_of(4) { JobForm::Undecided } else { JobForm::Job };
    }
    if one.a.is_multiple_of(2) {
        let group = run.jobs.len() as u16;
        run.jobs.extend(group_of(one, group));
    }
}

/// A group at this index, followed by its members.
fn group_of(one: Move, place: u16) -> Vec<NewJob> {
    let form = JobForm::Group { fail_fast: one.b & 2 == 0, max_parallel: (one.b % 3) as u16 };
    let key = |n: u16| format!("group{place}-{n}");
    let group = NewJob { form, needs: Vec::new(), ..NewJob { key: key(0), ..new_job(one, 0) } };
    let member = |n: u16| NewJob { group: Some(place), needs: Vec::new(), key: key(n), ..new_job(one, n) };
    std::iter::once(group).chain((1..=3).map(member)).collect()
}

impl World {
    /// The leader decides a job.
    pub(super) fn decide(&mut self, one: Move) -> Result<(), String> {
        let open: Vec<_> = self.state.undecided.iter().map(|(id, ())| *id).collect();
        let Some(job) = pick(&open, one.a).copied() else { return Ok(()) };
        let specs = vec![SpecBytes(Arc::from([1u8]))];
        let decision = match one.b % 5 {
            0 => JobDecision::Skip,
            1 => JobDecision::Fail { reason: "no".to_owned() },
            2 => JobDecision::Become { jobs: group_of(one, 0), specs },
            _ => JobDecision::Become { jobs: vec![new_job(one, 0)], specs },
        };
        let before = self.state.runs.get(&job.run).map_or(0, |run| run.jobs);
        match self.apply(state_machine::DecideJob { job, decision: decision.clone() })? {
            Reply::Done => {}
            other => return Err(format!("a decision was answered {other:?}")),
        }
        let after = self.state.runs.get(&job.run).map_or(0, |run| run.jobs);
        self.seen.decided += 1;
        self.seen.became += u64::from(after > before);
        // A second decision must change nothing. It can come after a change of leader, for example.
        match self.apply(state_machine::DecideJob { job, decision })? {
            Reply::Refused(_) => Ok(()),
            other => Err(format!("a second decision was answered {other:?}")),
        }
    }

    pub(super) fn approve(&mut self, one: Move) -> Result<(), String> {
        let waiting: Vec<_> = self.state.unapproved.iter().map(|(run, ())| *run).collect();
        let Some(run) = pick(&waiting, one.a).copied() else { return Ok(()) };
        self.seen.approved += 1;
        self.apply(state_machine::ApproveRun { run, sender: "someone".to_owned() }).map(drop)
    }

    /// Decides and approves everything that waits for it.
    pub(super) fn decide_all(&mut self, one: Move) -> Result<(), String> {
        while !self.state.undecided.is_empty() {
            self.decide(one)?;
        }
        while !self.state.unapproved.is_empty() {
            self.approve(one)?;
        }
        self.seen.held_by_group +=
            self.state.groups.iter().map(|(_, group)| group.waiting.len() as u64).sum::<u64>();
        Ok(())
    }
}
