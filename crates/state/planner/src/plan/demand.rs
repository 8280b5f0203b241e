//! Finds the queued jobs that no node has room for, and how many workers each pool needs for them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use cluster_state::{
    ClusterState, NodeProfile, PlannedUsage, PoolDemand, PoolOffer, Prospect, Unavailability,
    UnavailableNodes,
};
use domain::{Amount, Job, NodeId, Sign, Timestamp};

use super::shapes::shape_key;

/// Only this many jobs from the front of the queue count.
const MAX_JOBS: usize = 20_000;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Demand {
    pub pools: BTreeMap<String, PoolDemand>,
    /// The nodes that have jobs, or room for queued ones.
    pub(super) needed: BTreeSet<NodeId>,
    /// The pools that lack workers for jobs which they expect to suit.
    pub(super) short: BTreeSet<String>,
    pub(super) absences: UnavailableNodes,
}

/// The free room on a node, or on a worker that is still to come.
struct Room {
    node: Option<NodeId>,
    /// False if the worker is still to come, or is about to be replaced.
    is_real: bool,
    pool: String,
    is_empty: bool,
    /// What the worker is, with what it has free. One that is still to come can be any of several kinds.
    kinds: Vec<(NodeProfile, Amount)>,
}

impl Room {
    fn to_come(pool: &str, kinds: &[NodeProfile]) -> Self {
        let kinds = kinds.iter().map(|host| (host.clone(), host.total.clone())).collect();
        Self { node: None, is_real: false, pool: pool.to_owned(), is_empty: true, kinds }
    }

    fn fits(&self, job: &Job, wanted: &Amount) -> bool {
        self.kinds.iter().any(|(host, free)| free.covers(wanted) && host.mismatch(job, wanted).is_none())
    }

    fn take(&mut self, job: &Job, wanted: &Amount) {
        self.kinds.retain(|(host, free)| free.covers(wanted) && host.mismatch(job, wanted).is_none());
        self.kinds.iter_mut().for_each(|(_, free)| free.change(Sign::Minus, wanted));
        self.is_empty = false;
    }
}

/// A pool's next worker, and how many of them it may add now.
struct Template {
    offer: PoolOffer,
    allowed: u32,
    /// Among pools that may add none, those with room come first, then full ones, then those without settings.
    rank: u8,
    /// Whether a worker is to come, which will show what the pool's machines are.
    awaits_worker: bool,
}

/// Why a pool would get a worker for a job. The better reason comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Purchase {
    Expected,
    /// One machine finds out whether the pool's machines suit the job.
    Probe,
}

impl Template {
    fn purchase(&self, job: &Job, wanted: &Amount, now: Timestamp) -> Option<Purchase> {
        let is_doubtful = match self.offer.prospect(job, wanted) {
            Prospect::Expected => return Some(Purchase::Expected),
            Prospect::Unverified => true,
            Prospect::Refuted { recheck_at, .. } => recheck_at <= now,
            Prospect::Unsuited(_) => false,
        };
        (is_doubtful && !self.awaits_worker).then_some(Purchase::Probe)
    }

    fn add_room(&mut self, purchase: Purchase) -> Room {
        self.allowed = self.allowed.saturating_sub(1);
        self.awaits_worker = true;
        let kinds = match purchase {
            Purchase::Expected => self.offer.expected(),
            Purchase::Probe => std::slice::from_ref(&self.offer.promised),
        };
        Room::to_come(self.offer.pool(), kinds)
    }
}

/// Fits the queue onto the nodes, then onto machines that are starting, then onto new ones. Leaves out jobs that a
/// limit of the policy holds back.
#[must_use]
pub fn demand(state: &ClusterState, absences: &UnavailableNodes, now: Timestamp) -> Demand {
    let mut demand = Demand { absences: absences.clone(), ..Demand::default() };
    let mut templates = templates(state, &demand, now);
    let mut rooms = rooms(state, absences, &templates);
    // No room ever grows, so each shape goes on where it last found one.
    let mut cursors = BTreeMap::new();
    let mut planned = PlannedUsage::default();
    // Hidden work gives way at a limit, so it keeps no other job from getting a machine.
    let mut planned_without_hidden = state.discount_for_hidden_work();
    let mut waiting =
        VecDeque::from_iter(state.turns_with_expedited_first().take(MAX_JOBS).map(|turn| (turn.job, false)));
    while let Some((id, was_put_off)) = waiting.pop_front() {
        let Some(job) = state.jobs.get(&id) else { continue };
        if *job.is_hidden && !was_put_off {
            waiting.push_back((id, true));
            continue;
        }
        let tenant = state.tenant(state.repo_of(id.run));
        let wanted = Amount::required_by(job);
        let usage = if *job.is_hidden { &planned } else { &planned_without_hidden };
        if state.reached_limit(&tenant, &job.labels, usage, now.max(state.now)).is_some() {
            continue;
        }
        let cursor = cursors.entry(shape_key(job)).or_insert(0);
        *cursor += rooms[*cursor..].iter().take_while(|room| !room.fits(job, &wanted)).count();
        if *cursor == rooms.len() {
            let suitable = templates
                .values_mut()
                .filter_map(|template| Some((template.purchase(job, &wanted, now)?, template)));
            let best =
                suitable.min_by_key(|(purchase, template)| (template.allowed == 0, template.rank, *purchase));
            let Some((purchase, template)) = best else { continue };
            // A worker that will not come must take neither jobs nor a part of a limit from those that will.
            if template.allowed == 0 && !was_put_off {
                waiting.push_back((id, true));
                continue;
            }
            let room = template.add_room(purchase);
            demand.of(&room).missing += 1;
            demand.short.extend((purchase == Purchase::Expected).then(|| room.pool.clone()));
            rooms.push(room);
        }
        let room = &mut rooms[*cursor];
        room.take(job, &wanted);
        demand.of(room).unmet_jobs += u32::from(!room.is_real);
        planned.add(state.start_limits(&tenant, &job.labels), 1, 1);
        if !*job.is_hidden {
            planned_without_hidden.add(state.start_limits(&tenant, &job.labels), 1, 1);
        }
    }
    for room in rooms.iter().filter(|room| !room.is_empty) {
        demand.of(room).wanted += 1;
        demand.needed.extend(room.node);
    }
    for (id, node) in state.nodes.iter() {
        demand.pools.entry(state.node_properties(*id).pool.clone()).or_default().nodes +=
            u32::from(!node.lost);
    }
    for (name, pool) in state.pools.iter() {
        let own = demand.pools.entry(name.clone()).or_default();
        own.wanted = own.wanted.clamp(pool.settings.min, pool.settings.max);
    }
    demand
}

fn rooms(
    state: &ClusterState,
    absences: &UnavailableNodes,
    templates: &BTreeMap<&str, Template>,
) -> Vec<Room> {
    let mut rooms = Vec::new();
    for (id, node) in state.nodes.iter() {
        // Silent nodes count, because all are silent to a new leader.
        let is_real = absences.get(id) != Some(&Unavailability::NoOffer);
        // A machine that offers nothing stands for its replacement. Otherwise, a pool whose machines are all unfit
        // would grow to its maximum before the first has failed.
        if state.machine_of(*id).map_or(is_real, |machine| !state.is_starting(machine)) {
            let host = NodeProfile::from_state(state, *id, node);
            let free = host.total.minus(state.tally.used(*id));
            let is_empty = free.slots == host.total.slots;
            let pool = host.traits.pool.clone();
            rooms.push(Room { node: Some(*id), is_real, pool, is_empty, kinds: vec![(host, free)] });
        }
    }
    rooms.sort_by_key(|room| (!room.is_real, room.is_empty));
    for (_, machine) in state.machines.iter().filter(|(_, machine)| state.is_starting(machine)) {
        let pool = machine.settings.name();
        let is_current =
            state.pools.get(pool).is_some_and(|own| own.settings.has_same_machines(&machine.settings));
        let template = templates.get(pool.as_str()).filter(|_| is_current);
        rooms.extend(template.map(|template| Room::to_come(pool, template.offer.expected())));
    }
    rooms
}

/// A pool without settings is assumed to get more nodes like its first.
fn templates<'a>(state: &'a ClusterState, demand: &Demand, now: Timestamp) -> BTreeMap<&'a str, Template> {
    let mut all = BTreeMap::new();
    for (name, pool) in state.pools.iter() {
        let present = match pool.settings.provider {
            Some(_) => state.machines_of(name).count(),
            None => state
                .nodes
                .iter()
                .filter(|(id, node)| !node.lost && state.node_properties(**id).pool == *name)
                .count(),
        };
        let free = pool.settings.max.saturating_sub(present as u32);
        let template = Template {
            offer: PoolOffer::from_state(state, pool),
            allowed: demand.growth_after_failure(state, pool, now).map_or(free, |most| most.min(free)),
            rank: u8::from(free == 0),
            awaits_worker: state.machines_of(name).any(|(_, machine)| state.is_starting(machine)),
        };
        all.insert(name.as_str(), template);
    }
    for (id, node) in state.nodes.iter().filter(|(_, node)| node.capacity.slots > 0) {
        let traits = state.node_properties(*id);
        all.entry(traits.pool.as_str()).or_insert_with(|| {
            let first = NodeProfile::unnamed(state, &node.labels, node.capacity, Arc::clone(traits))
                .with_older_release(state.older_release_of(node));
            Template { offer: PoolOffer::assumed(first), allowed: 0, rank: 2, awaits_worker: false }
        });
    }
    all
}

impl Demand {
    fn of(&mut self, room: &Room) -> &mut PoolDemand {
        self.pools.entry(room.pool.clone()).or_default()
    }
}
