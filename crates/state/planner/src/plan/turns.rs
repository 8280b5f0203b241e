//! Orders the queued jobs within one plan. The next job comes from the fair share with the lowest rank.
//! Within that share, the job with the earliest due time goes first.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::sync::Arc;

use cluster_state::{ClusterState, Tenant, Turn, Usage};
use domain::{JobId, RepoId, Scope, Timestamp, size_of_job};

use super::lines::{QueueIndex, QueueLine};
use super::nodes::NodeIndex;
use super::shapes::{Shape, ShapeId, Shapes};

/// A queued job, with the repository, shape and limits that apply to all jobs of its line.
#[derive(Clone)]
pub(super) struct QueuedJob {
    pub(super) turn: Turn,
    pub(super) repo: Option<RepoId>,
    pub(super) shape: ShapeId,
    pub(super) tenant: Arc<Tenant>,
}

/// A plan's position in one line, the list of queued jobs with the same repository and shape.
struct Cursor<'a> {
    jobs: &'a QueueLine,
    /// A cached batch of the jobs after `head`. Refilled when empty.
    following: &'a [(Turn, ())],
    /// The first job in the line that the plan has not handled yet.
    head: QueuedJob,
    size: u64,
    share: usize,
}

struct Share {
    usage: Usage,
    weight: u32,
    /// A min-heap of the share's unblocked lines, ordered by their first job.
    heads: BinaryHeap<Reverse<(Turn, usize)>>,
}

/// Decides which line is served next. Methods refer to a line by its index in `lines`.
pub(super) struct TurnOrder<'a> {
    state: &'a ClusterState,
    /// These jobs are served before the lines.
    expedited: BTreeSet<JobId>,
    lines: Vec<Cursor<'a>>,
    /// The lines of hidden work. They get no turn until [`Self::add_hidden_lines`] is called.
    hidden: Vec<usize>,
    shares: Vec<Share>,
    share_of: BTreeMap<Scope, usize>,
    /// The shares that still have unblocked lines, sorted by rank. The earlier first job wins a tie.
    order: BTreeSet<(u64, Turn, usize)>,
}

impl<'a> TurnOrder<'a> {
    /// Builds the order. Skips jobs that are expedited or have a reservation. Also skips lines that could not
    /// start even in an idle cluster, so that their job size does not affect their share's rank. Cost: O(lines).
    pub(super) fn new(
        state: &'a ClusterState,
        lines: &'a QueueIndex,
        expedited: &[Turn],
        shapes: &mut Shapes,
        nodes: &NodeIndex,
        now: Timestamp,
    ) -> Self {
        let mut turns = Self {
            state,
            expedited: expedited.iter().map(|turn| turn.job).collect(),
            lines: Vec::with_capacity(lines.iter().len()),
            hidden: Vec::new(),
            shares: Vec::new(),
            share_of: BTreeMap::new(),
            order: BTreeSet::new(),
        };
        for (&(repo, shape), jobs) in lines.iter() {
            let before = turns.lines.last().filter(|line| line.head.repo == repo);
            let before = before.map(|line| (Arc::clone(&line.head.tenant), line.share));
            let (tenant, share) = before.unwrap_or_else(|| turns.add_repo(repo, now));
            let Shape { suitable, example, .. } = shapes.refresh_suitable_nodes(shape, nodes);
            if suitable.first_common(&nodes.offered).is_none()
                || state.start_limits(&tenant, &example.labels).any(|(_, it)| it.jobs_at_once == Some(0))
            {
                continue;
            }
            let size = size_of_job(example);
            let head = QueuedJob { turn: jobs.first, repo, shape, tenant };
            let mut line = Cursor { jobs, following: &[], head, size, share };
            if line.takes_turn(state, &turns.expedited) || line.step(state, &turns.expedited).is_some() {
                if *example.is_hidden {
                    turns.hidden.push(turns.lines.len());
                } else {
                    turns.shares[share].heads.push(Reverse((line.head.turn, turns.lines.len())));
                }
                turns.lines.push(line);
            }
        }
        turns.order = (0..turns.shares.len()).filter_map(|share| turns.key(share)).collect();
        turns
    }

    pub(super) fn add_hidden_lines(&mut self) {
        for line in std::mem::take(&mut self.hidden) {
            let head = Reverse((self.lines[line].head.turn, line));
            self.change(self.lines[line].share, |share| share.heads.push(head));
        }
    }

    fn add_repo(&mut self, repo: Option<RepoId>, now: Timestamp) -> (Arc<Tenant>, usize) {
        let tenant = self.state.tenant(repo);
        let share = *self.share_of.entry(tenant.share.clone()).or_insert_with(|| {
            let usage = self.state.usage(&tenant.share, now);
            self.shares.push(Share { usage, weight: tenant.weight, heads: BinaryHeap::new() });
            self.shares.len() - 1
        });
        (tenant, share)
    }

    fn key(&self, index: usize) -> Option<(u64, Turn, usize)> {
        let share = &self.shares[index];
        let Reverse((turn, line)) = *share.heads.peek()?;
        Some((share.usage.rank(share.weight, self.lines[line].size), turn, index))
    }

    fn change(&mut self, share: usize, change: impl FnOnce(&mut Share)) {
        if let Some(key) = self.key(share) {
            self.order.remove(&key);
        }
        change(&mut self.shares[share]);
        self.order.extend(self.key(share));
    }

    pub(super) fn head(&self, line: usize) -> &QueuedJob {
        &self.lines[line].head
    }

    /// Returns the line to serve next.
    pub(super) fn first(&self) -> Option<usize> {
        self.shares[self.order.first()?.2].heads.peek().map(|Reverse((_, line))| *line)
    }

    /// Removes a line from the order, because its first job cannot start.
    pub(super) fn block(&mut self, line: usize) {
        self.change(self.lines[line].share, |share| share.take(line));
    }

    /// Moves all lines that belong to the same share as `line` from `blocked` back into the order.
    pub(super) fn unblock_share_of(&mut self, line: usize, blocked: &mut Vec<usize>) {
        let share = self.lines[line].share;
        let own = blocked.extract_if(.., |other| self.lines[*other].share == share);
        let heads: Vec<_> = own.map(|other| Reverse((self.lines[other].head.turn, other))).collect();
        self.change(share, |share| share.heads.extend(heads));
    }

    /// Adds the size of the line's first job to its share's usage, and moves on to the line's next job. Also
    /// puts a blocked line back into the order.
    pub(super) fn advance(&mut self, index: usize) {
        let line = &mut self.lines[index];
        let next = line.step(self.state, &self.expedited);
        let share = line.share;
        let size = line.size;
        self.change(share, |share| {
            share.take(index);
            share.usage.size += size;
            share.heads.extend(next.map(|turn| Reverse((turn, index))));
        });
    }

    /// Adds a job's size to a share's usage without advancing a line. Used for jobs that have a reservation.
    pub(super) fn charge(&mut self, share: &Scope, size: u64) {
        if let Some(share) = self.share_of.get(share) {
            self.change(*share, |share| share.usage.size += size);
        }
    }

    /// Returns the first line of each share that passes `is_wanted`, if that line's first job is due. The
    /// earliest job comes first.
    pub(super) fn due_lines(&self, now: Timestamp, is_wanted: impl Fn(&Scope) -> bool) -> Vec<(Turn, usize)> {
        let lines = self.share_of.iter().filter_map(|(scope, index)| {
            let Reverse((turn, line)) = *self.shares[*index].heads.peek()?;
            (turn.due <= now && is_wanted(scope)).then_some((turn, line))
        });
        let mut all: Vec<_> = lines.collect();
        all.sort_unstable();
        all
    }
}

impl Share {
    fn take(&mut self, line: usize) {
        if self.heads.peek().is_some_and(|Reverse((_, first))| *first == line) {
            self.heads.pop();
        } else {
            self.heads.retain(|Reverse((_, other))| *other != line);
        }
    }
}

impl Cursor<'_> {
    /// Returns whether the head waits for its turn. Expedited jobs and those with a reservation do not.
    fn takes_turn(&self, state: &ClusterState, expedited: &BTreeSet<JobId>) -> bool {
        let job = &self.head.turn.job;
        !state.reservations.contains(job) && !expedited.contains(job)
    }

    /// Moves the head to the next job that waits for its turn.
    fn step(&mut self, state: &ClusterState, expedited: &BTreeSet<JobId>) -> Option<Turn> {
        loop {
            if self.following.is_empty() {
                self.following = self.jobs.after(&self.head.turn);
            }
            self.head.turn = self.following.split_off_first()?.0;
            if self.takes_turn(state, expedited) {
                return Some(self.head.turn);
            }
        }
    }
}
