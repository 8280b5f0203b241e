//! Every job that a plan leaves in the queue must have a reason to wait.

use std::collections::{BTreeMap, BTreeSet};

use cluster_state::{ClusterState, Unavailability, WaitExplainer, WaitReason};
use domain::{JobId, JobState, NodeId, Scope, Timestamp, limits};
use planner::Plan;

use super::rules::{Room, is_hidden, job, limits_of, scopes_of, share_of, suits, turn_of};
use super::{Census, Oracle, active_jobs, count_of};
use crate::scheduling::seen::{Fact, Seen};

/// With more pairs of a waiting job and a node than this, only a sample of the jobs is judged.
const MOST_PAIRS: usize = 20_000;

/// The cluster as it will be when a plan has been applied.
struct Outlook<'a> {
    state: &'a ClusterState,
    candidates: &'a BTreeSet<NodeId>,
    now: Timestamp,
    /// Counts the jobs with reservations as if they ran.
    census: Census,
    reserved: BTreeMap<JobId, NodeId>,
    claims: Vec<Claim>,
    may_reserve: bool,
}

/// Room that the plan gives to a job.
struct Claim {
    job: JobId,
    node: NodeId,
    share: Scope,
    turn: (u64, bool, JobId),
    is_placement: bool,
    /// The job preempts others, or it had a reservation before.
    is_privileged: bool,
}

impl Oracle {
    pub fn judge_plan(
        &self,
        state: &ClusterState,
        candidates: &BTreeSet<NodeId>,
        now: Timestamp,
        plan: &Plan,
        seen: &mut Seen,
    ) {
        let outlook = self.outlook(state, candidates, now, plan, |_| true);
        // The room of hidden work that is stopping belongs to jobs that the plan does not name.
        let is_stopping = |id: JobId| occupies_as_hidden(state, id) && state.must_stop(id);
        if !plan.displacements.is_empty() || active_jobs(state).any(|(id, _)| is_stopping(*id)) {
            return;
        }
        self.judge_hidden_work(state, candidates, now, plan);

        let placed: BTreeSet<_> = plan.placements.iter().map(|placement| placement.job).collect();
        for (id, node) in state.reservations.iter() {
            if placed.contains(id) {
                seen.note(Fact::ReservationServed);
            } else if candidates.contains(node) && !outlook.is_limited(*id) {
                let mut others = state.held_jobs(*node).filter(|(other, _)| !state.copying.contains(other));
                let has_older = others.any(|(_, other)| self.planned_at[&other.fence] < self.reserved_at[id]);
                assert!(
                    has_older,
                    "{id} still waits, though the jobs from before its reservation have ended"
                );
            }
        }
        for it in plan.reservations.iter().filter(|it| state.reservations.contains(&it.job)) {
            assert!(
                state.preempted.iter().all(|(_, by)| *by != it.job),
                "{} preempts twice at a time",
                it.job
            );
            seen.note(Fact::PreemptionWithReservation);
        }
        let absent = state.nodes.iter().filter(|(id, _)| !candidates.contains(id));
        let waits = WaitExplainer::with_absences(
            state,
            now,
            absent.map(|(id, _)| (*id, Unavailability::Silent)).collect(),
        );
        let waiting =
            state.jobs.iter().filter(|(id, job)| job.state == JobState::Queued && !placed.contains(id));
        for (id, job) in waiting.step_by(1 + state.queue.len() * state.nodes.len() / MOST_PAIRS) {
            if plan.is_empty() {
                seen.note(outlook.judge_wait(*id, waits.why(*id, job)));
            } else if !outlook.reserved.contains_key(id) && !is_hidden(state, *id) {
                outlook.judge_order(*id, seen);
            }
        }
    }

    /// Hidden work neither stays nor starts while another job could start without it.
    fn judge_hidden_work(
        &self,
        state: &ClusterState,
        candidates: &BTreeSet<NodeId>,
        now: Timestamp,
        plan: &Plan,
    ) {
        let starts_hidden = plan.placements.iter().any(|it| is_hidden(state, it.job));
        if state.snapshot_builders.is_empty() || !plan.is_empty() && !starts_hidden {
            return;
        }

        let without = self.outlook(state, candidates, now, plan, |id| !occupies_as_hidden(state, id));
        for (key, ()) in state.queue.iter() {
            let id = key.job;
            let reserved = without.reserved.get(&id);
            // A job with a reservation is served before others give theirs up, so only the next plan sees that room.
            let is_served =
                plan.placements.iter().any(|it| it.job == id) || starts_hidden && reserved.is_some();
            if is_served || is_hidden(state, id) || without.is_limited(id) {
                continue;
            }

            let own = job(state, id);
            for node in candidates.iter().filter(|node| suits(state, **node, own)) {
                let fits = without.census.has_room(state, *node, own, reserved == Some(node));
                assert!(!fits, "{id} waits for hidden work, without which it fits on {node}");
            }
        }
    }

    /// `counts` selects the placed and running jobs that take room.
    fn outlook<'a>(
        &self,
        state: &'a ClusterState,
        candidates: &'a BTreeSet<NodeId>,
        now: Timestamp,
        plan: &Plan,
        counts: impl Fn(JobId) -> bool,
    ) -> Outlook<'a> {
        let mut census = self.census(state, now, &counts);
        let mut claims = Vec::new();
        let mut reserved: BTreeMap<_, _> = state.reservations.iter().map(|(id, node)| (*id, *node)).collect();
        let mut claim = |job, node, is_placement, is_privileged| {
            assert!(candidates.contains(&node), "{job} goes to a node that is no candidate");
            let share = share_of(state, job);
            let turn = turn_of(state, job);
            claims.push(Claim { job, node, share, turn, is_placement, is_privileged });
        };
        for it in &plan.reservations {
            let is_first = reserved.insert(it.job, it.node).is_none();
            assert!(!is_hidden(state, it.job), "the hidden job {} reserves room", it.job);
            assert!(is_first || !it.victims.is_empty(), "{} gives up its reservation for nothing", it.job);
            let has_victims = state
                .held_jobs(it.node)
                .any(|(id, _)| it.victims.contains(&id) || state.preempted.contains(&id));
            claim(it.job, it.node, false, has_victims);
        }
        for it in &plan.placements {
            reserved.remove(&it.job);
            if counts(it.job) {
                census.add(state, it.job, it.node);
            }
            if is_hidden(state, it.job) {
                continue;
            }

            claim(it.job, it.node, true, state.reservations.contains(&it.job));
            for scope in scopes_of(state, it.job) {
                *census.starts.entry(scope).or_default() += 1;
            }
        }
        reserved.iter().for_each(|(id, node)| census.add(state, *id, *node));
        let may_reserve = state.reservations.len() + plan.reservations.len() < limits::MAX_RESERVATIONS;
        Outlook { state, candidates, now, census, reserved, claims, may_reserve }
    }
}

/// A job whose output is being copied has ended, and cannot be stopped.
fn occupies_as_hidden(state: &ClusterState, id: JobId) -> bool {
    is_hidden(state, id) && !state.copying.contains(&id)
}

impl Outlook<'_> {
    fn is_limited(&self, id: JobId) -> bool {
        let own = u32::from(self.reserved.contains_key(&id));
        scopes_of(self.state, id).iter().any(|scope| {
            let limits = limits_of(self.state, scope);
            limits.jobs_at_once.is_some_and(|limit| count_of(&self.census.active, scope) - own >= limit)
                || limits.starts_per_minute.is_some_and(|limit| count_of(&self.census.starts, scope) >= limit)
        })
    }

    /// The bound: these are all cases in which a later job of the same share gets room that a job could use.
    fn judge_order(&self, id: JobId, seen: &mut Seen) {
        let state = self.state;
        let own = job(state, id);
        let share = share_of(state, id);
        let turn = turn_of(state, id);
        for later in
            self.claims.iter().filter(|it| it.turn > turn && it.share == share && suits(state, it.node, own))
        {
            let other = later.job;
            let room_of = |job| Room::of_job(state, later.node, job);
            if self.is_limited(id) {
                seen.note(Fact::OvertakenAtLimit);
            } else if later.is_privileged {
                seen.note(Fact::OvertakenByReservation);
            } else if later.is_placement && room_of(job(state, other)).covers(room_of(own)) {
                panic!("{other} starts before {id}, which fits into its room");
            } else if turn.0 > self.now.0 {
                seen.note(Fact::OvertakenBeforeDue);
            } else if !later.is_placement {
                panic!("{other} reserves a node before {id}, which is due");
            } else if self.may_reserve {
                assert!(
                    self.reserved.values().any(|node| *node == later.node),
                    "{other} overtakes {id}, which is due"
                );
                seen.note(Fact::OvertakenBesideReservation);
            }
        }
    }

    /// The planner has nothing left to do, so the job must fit nowhere, and its explanation must say why.
    fn judge_wait(&self, id: JobId, why: Option<WaitReason>) -> Fact {
        let state = self.state;
        let own = job(self.state, id);
        let reserved = self.reserved.get(&id);
        let mut suitable =
            state.nodes.iter().map(|(node, _)| node).filter(|node| suits(state, **node, own)).peekable();
        let found = if suitable.peek().is_none() {
            Fact::WaitsForNode
        } else if self.is_limited(id) {
            Fact::WaitsForLimit
        } else {
            let mut found = Fact::WaitsForRoom;
            for node in
                suitable.filter(|node| self.census.has_room(state, **node, own, reserved == Some(node)))
            {
                assert!(!self.candidates.contains(node), "{id} waits, though it fits on {node}");
                found = Fact::WaitsForCandidate;
            }
            if reserved.is_some() { Fact::WaitsWithReservation } else { found }
        };
        let explained = match why {
            None => panic!("{id} waits without a reason"),
            Some(WaitReason::Unavailable) => Fact::WaitsForCandidate,
            Some(WaitReason::Limit { .. }) => Fact::WaitsForLimit,
            Some(WaitReason::Reserved { .. }) => Fact::WaitsWithReservation,
            Some(WaitReason::Full) => Fact::WaitsForRoom,
            Some(_) => Fact::WaitsForNode,
        };
        assert_eq!(explained, found, "the explanation of {id} is wrong: {why:?}");
        found
    }
}
