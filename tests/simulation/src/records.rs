//! Records the requests and answers of all clients by key, and checks them at the end of the simulation.

use std::collections::{BTreeMap, BTreeSet};

use cluster_state::ClusterState;
use domain::Reply;
use raft_store::{Committed, ProposeError};

use crate::history::{self, Done, Job, JobOp, Once, OnceOp, Register, RegisterOp};
use crate::requests::{Observation, Request, RequestOutcome, is_done, placed_fence};

#[derive(Debug, Default)]
pub struct Records {
    registers: BTreeMap<u64, Vec<Done<RegisterOp>>>,
    keys: BTreeMap<u64, Vec<Done<OnceOp>>>,
    jobs: BTreeMap<u64, Vec<Done<JobOp>>>,
    indices: BTreeSet<u64>,
    /// The highest acknowledged log index.
    pub acknowledged: u64,
    /// The position of the next request or answer.
    next: u64,
}

impl Records {
    /// Returns the position for a new request or answer.
    pub fn place(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    /// Records the end of a request. `how` is None if its node died before it answered.
    pub fn ended(
        &mut self,
        request: Request,
        called: u64,
        how: Option<RequestOutcome>,
    ) -> Result<(), String> {
        let answered = Some(self.place());
        match how {
            Some(RequestOutcome::Committed(committed)) => {
                if !self.indices.insert(committed.index) {
                    return Err(format!(
                        "two commands were committed at index {}: {request:?}",
                        committed.index
                    ));
                }
                self.acknowledged = self.acknowledged.max(committed.index);
                self.committed(request, called, answered, &committed)?;
            }
            Some(RequestOutcome::Observation(seen)) => self.seen(request, called, answered, seen),
            // These errors guarantee that nothing was done.
            Some(RequestOutcome::Failed(
                ProposeError::Unavailable | ProposeError::NoSpace | ProposeError::Stopped,
            )) => {}
            // A follower may not speak for the worker or for the leader. That also guarantees that nothing was done.
            Some(RequestOutcome::Failed(ProposeError::Denied { .. }))
                if !matches!(request, Request::Write { .. } | Request::Submit { .. }) => {}
            Some(RequestOutcome::Failed(ProposeError::Unknown)) | None => self.unknown(request, called),
            Some(RequestOutcome::Failed(error)) => return Err(format!("{request:?} failed: {error}")),
        }
        Ok(())
    }

    fn committed(
        &mut self,
        request: Request,
        called: u64,
        answered: Option<u64>,
        committed: &Committed,
    ) -> Result<(), String> {
        let done = is_done(&committed.reply);
        let index = committed.index;
        let wrong = || Err(format!("{request:?} was answered {:?}", committed.reply));
        let job = |op| Done { op, called, answered };
        match request {
            Request::Register if done => {}
            Request::Write { key, value } if done => {
                self.registers.entry(key).or_default().push(Done {
                    op: RegisterOp::Write(value),
                    called,
                    answered,
                });
            }
            Request::Submit { key, run } => {
                let Reply::Run { id, duplicate, .. } = &committed.reply else { return wrong() };
                let op = OnceOp::Submit(run, Some((id.0 as u64, *duplicate)));
                self.keys.entry(key).or_default().push(Done { op, called, answered });
            }
            Request::Place { run, number } => {
                self.job(run).push(job(JobOp::Place(number, Some(done), index)));
            }
            Request::Start { run, number, fence } => {
                self.job(run).push(job(JobOp::Start(number, fence, Some(done))));
            }
            Request::Finish { run, number, fence } => {
                self.job(run).push(job(JobOp::Finish(number, fence, Some(done))));
            }
            Request::Unplace { run, number, fence } => {
                self.job(run).push(job(JobOp::Unplace(number, fence, Some(done))));
            }
            _ => return wrong(),
        }
        Ok(())
    }

    fn job(&mut self, run: u64) -> &mut Vec<Done<JobOp>> {
        self.jobs.entry(run).or_default()
    }

    fn seen(&mut self, request: Request, called: u64, answered: Option<u64>, seen: Observation) {
        match (request, seen) {
            (Request::ReadRegister { key }, Observation::Register(value)) => {
                self.registers.entry(key).or_default().push(Done {
                    op: RegisterOp::Read(value),
                    called,
                    answered,
                });
            }
            (Request::ReadOnce { key }, Observation::Once(run)) => {
                self.keys.entry(key).or_default().push(Done { op: OnceOp::Read(run), called, answered });
            }
            (Request::ReadJob { run }, Observation::Job(state)) => {
                self.job(run).push(Done { op: JobOp::Read(state), called, answered });
            }
            _ => {}
        }
    }

    fn unknown(&mut self, request: Request, called: u64) {
        let answered = None;
        let job = |op| Done { op, called, answered };
        match request {
            Request::Write { key, value } => {
                self.registers.entry(key).or_default().push(Done {
                    op: RegisterOp::Write(value),
                    called,
                    answered,
                });
            }
            Request::Submit { key, run } => {
                self.keys.entry(key).or_default().push(Done {
                    op: OnceOp::Submit(run, None),
                    called,
                    answered,
                });
            }
            // Its fence is known only at the end.
            Request::Place { run, number } => self.job(run).push(job(JobOp::Place(number, None, 0))),
            Request::Start { run, number, fence } => {
                self.job(run).push(job(JobOp::Start(number, fence, None)))
            }
            Request::Finish { run, number, fence } => {
                self.job(run).push(job(JobOp::Finish(number, fence, None)))
            }
            Request::Unplace { run, number, fence } => {
                self.job(run).push(job(JobOp::Unplace(number, fence, None)));
            }
            _ => {}
        }
    }

    /// Checks all histories. `end` is the final state, which all nodes agree on. It is added to each history
    /// as a last read.
    pub fn judge(mut self, end: &ClusterState) -> Result<CheckedHistory, String> {
        let mut judged = CheckedHistory::default();
        let last = self.place();
        let answered = Some(self.place());
        for (key, mut done) in std::mem::take(&mut self.registers) {
            if let Some(Observation::Register(value)) = (Request::ReadRegister { key }).look(end) {
                done.push(Done { op: RegisterOp::Read(value), called: last, answered });
            }
            let done = without_unseen_writes(done);
            judged.add(done.len());
            history::check::<Register>(&format!("register {key}"), &done)?;
        }
        for (key, mut done) in std::mem::take(&mut self.keys) {
            if let Some(Observation::Once(run)) = (Request::ReadOnce { key }).look(end) {
                done.push(Done { op: OnceOp::Read(run), called: last, answered });
            }
            let done = without_unseen_submits(done);
            judged.add(done.len());
            history::check::<Once>(&format!("idempotency key {key}"), &done)?;
        }
        for (run, mut done) in std::mem::take(&mut self.jobs) {
            match (Request::ReadJob { run }).look(end) {
                Some(Observation::Job(state)) => {
                    done.push(Done { op: JobOp::Read(state), called: last, answered });
                }
                _ => {
                    return Err(format!(
                        "the job of run {run} was acknowledged but does not exist at the end"
                    ));
                }
            }
            let done = without_idle_unknowns(with_fences(done, |number| placed_fence(end, run, number)));
            judged.add(done.len());
            history::check::<Job>(&format!("the job of run {run}"), &done)?;
        }
        Ok(judged)
    }
}

/// The number of checks.
#[derive(Debug, Default)]
pub struct CheckedHistory {
    /// Histories, one per key.
    pub histories: u64,
    /// Operations in all histories.
    pub operations: u64,
}

impl CheckedHistory {
    fn add(&mut self, operations: usize) {
        self.histories += 1;
        self.operations += operations as u64;
    }
}

/// Removes unknown writes that nobody saw, because they affect nobody. If such a write was seen, it took
/// effect before the first read that saw it.
fn without_unseen_writes(done: Vec<Done<RegisterOp>>) -> Vec<Done<RegisterOp>> {
    let mut first_seen: BTreeMap<u64, u64> = BTreeMap::new();
    for one in &done {
        if let (RegisterOp::Read(value), Some(at)) = (&one.op, one.answered) {
            let first = first_seen.entry(*value).or_insert(at);
            *first = at.min(*first);
        }
    }
    let known = done.into_iter().filter_map(|one| match one.op {
        RegisterOp::Write(value) if one.answered.is_none() => {
            Some(Done { answered: Some(*first_seen.get(&value)?), ..one })
        }
        _ => Some(one),
    });
    known.collect()
}

/// Does the same for submits. Only the first submit of a key can have had an effect.
fn without_unseen_submits(done: Vec<Done<OnceOp>>) -> Vec<Done<OnceOp>> {
    let mut first_seen: BTreeMap<u64, u64> = BTreeMap::new();
    for one in &done {
        let (OnceOp::Submit(_, Some((run, _))) | OnceOp::Read(run)) = one.op else { continue };
        let at = one.answered.unwrap_or(u64::MAX);
        let first = first_seen.entry(run).or_insert(at);
        *first = at.min(*first);
    }
    let known = done.into_iter().filter_map(|one| match one.op {
        OnceOp::Submit(run, None) => Some(Done { answered: Some(*first_seen.get(&run)?), ..one }),
        _ => Some(one),
    });
    known.collect()
}

/// Sets the fence of unknown placements to that of their attempt in the final state. Removes those without an
/// attempt, because they were never accepted.
fn with_fences(done: Vec<Done<JobOp>>, fence: impl Fn(u16) -> Option<u64>) -> Vec<Done<JobOp>> {
    let taken: BTreeSet<u16> = done
        .iter()
        .filter_map(|one| match one.op {
            JobOp::Place(number, Some(true), _) => Some(number),
            _ => None,
        })
        .collect();
    let known = done.into_iter().filter_map(|one| match one.op {
        JobOp::Place(number, None, _) if taken.contains(&number) => None,
        JobOp::Place(number, None, _) => Some(Done { op: JobOp::Place(number, None, fence(number)?), ..one }),
        _ => Some(one),
    });
    known.collect()
}

/// Returns what the answer to an operation shows of a job: the number of attempts, and whether the last one
/// has ended.
fn shown(op: &JobOp) -> Option<(u16, bool)> {
    match *op {
        JobOp::Read(state) => Some((state.attempts, [0, 3].contains(&state.phase))),
        JobOp::Place(number, Some(true), _) | JobOp::Start(number, _, Some(true)) => Some((number, false)),
        JobOp::Finish(number, _, Some(true)) | JobOp::Unplace(number, _, Some(true)) => Some((number, true)),
        _ => None,
    }
}

/// Limits the time at which unknown operations can have taken effect. An operation on an attempt has no
/// effect once the attempt is known to have ended, and a placement has none once its attempt is known to
/// exist. Removes operations that were requested after that.
fn without_idle_unknowns(done: Vec<Done<JobOp>>) -> Vec<Done<JobOp>> {
    let seen: Vec<(u64, u16, bool)> = done
        .iter()
        .filter_map(|one| shown(&one.op).zip(one.answered).map(|((n, over), at)| (at, n, over)))
        .collect();
    let first = |test: &dyn Fn(u16, bool) -> bool| {
        seen.iter().filter(|(_, number, over)| test(*number, *over)).map(|(at, ..)| *at).min()
    };
    let known = done.into_iter().filter_map(|one| {
        let idle = match one.op {
            JobOp::Place(number, None, _) => first(&|n, _| n >= number),
            JobOp::Start(number, _, None)
            | JobOp::Finish(number, _, None)
            | JobOp::Unplace(number, _, None) => first(&|n, over| n > number || (n == number && over)),
            _ => return Some(one),
        };
        match idle {
            Some(at) if at < one.called => None,
            answered => Some(Done { answered, ..one }),
        }
    });
    known.collect()
}
