//! Checks the queue's promises against the starts and ends of containers, as Docker reported them. Pure.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::time::Duration;

use serde::Serialize;

use crate::history::{Container, MILLI, Nanos};

const MINUTE: Nanos = 60_000 * MILLI;

pub(super) struct AtOnce {
    pub cluster: usize,
    pub ad_hoc: usize,
    pub repo: usize,
    pub scarce: usize,
}

/// No limit follows from the others.
pub(super) const AT_ONCE: AtOnce = AtOnce { cluster: 5, ad_hoc: 4, repo: 2, scarce: 2 };

/// Which limits apply to a job. All but `Repo` are ad hoc jobs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Repo,
    Plain,
    /// Its label limits the jobs at once.
    Scarce,
    /// Its label limits the starts per minute.
    Metered,
}

impl Kind {
    pub fn label(self) -> &'static str {
        match self {
            Self::Repo | Self::Plain => "linux",
            Self::Scarce => "scarce",
            Self::Metered => "metered",
        }
    }
}

pub(super) struct Job {
    kind: Kind,
    priority: i8,
    accepted: Nanos,
    /// Its last placement, from the API.
    pub placed: Nanos,
    /// False if an earlier placement was taken back.
    pub was_placed_once: bool,
    /// From the API.
    pub succeeded: bool,
}

impl Job {
    pub fn new(kind: Kind, priority: i8, accepted: Nanos) -> Self {
        Self { kind, priority, accepted, placed: 0, was_placed_once: false, succeeded: false }
    }
}

pub(super) struct Seen {
    pub jobs: BTreeMap<String, Job>,
    /// All have started and ended.
    pub containers: Vec<Container>,
    /// The job that was preempted.
    pub victim: String,
    /// The jobs whose waits are compared.
    pub mixed: Vec<String>,
    pub drained_node: String,
    pub drained: Range<Nanos>,
    pub starts_per_minute: usize,
    /// When that limit was removed.
    pub metered_until: Nanos,
}

#[derive(Debug, Serialize)]
pub struct Report {
    pub jobs: usize,
    pub containers: usize,
    pub seconds: f64,
    pub limits: Vec<Limit>,
    pub starts_during_drain: usize,
    pub starts_on_drained_node: usize,
    /// By priority: the median time from the answer to a submit until the container's start.
    pub wait_ms: BTreeMap<i8, u64>,
    /// Jobs that were placed after one with the same limits and a lower priority.
    pub out_of_order: usize,
    /// Jobs that did not succeed, or did not run once. The preempted job must run twice.
    pub wrong_jobs: Vec<String>,
}

#[derive(Debug, Serialize)]
pub struct Limit {
    pub name: &'static str,
    pub limit: usize,
    /// The most that was seen.
    pub peak: usize,
}

impl Report {
    /// A limit that was never reached fails too, because the drill then shows nothing about it.
    #[must_use]
    pub fn all_passed(&self) -> bool {
        self.wrong_jobs.is_empty()
            && self.limits.iter().all(|limit| limit.peak == limit.limit)
            && self.starts_during_drain > 0
            && self.starts_on_drained_node == 0
            && self.out_of_order == 0
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { jobs, containers, seconds, starts_during_drain, starts_on_drained_node, .. } = self;
        writeln!(f, "{jobs} jobs in {containers} containers, {seconds:.1} s")?;
        for Limit { name, limit, peak } in &self.limits {
            writeln!(f, "{name}: limit {limit}, peak {peak}")?;
        }
        writeln!(
            f,
            "starts during the drain: {starts_during_drain}, on the drained node: {starts_on_drained_node}"
        )?;
        writeln!(f, "jobs placed after one with a lower priority: {}", self.out_of_order)?;
        for (priority, wait) in self.wait_ms.iter().rev() {
            writeln!(f, "median wait at priority {priority}: {wait} ms")?;
        }
        writeln!(
            f,
            "jobs that failed or did not run once (the preempted one: twice): {}",
            self.wrong_jobs.len()
        )?;
        self.wrong_jobs.iter().try_for_each(|job| writeln!(f, "  {job}"))
    }
}

impl Seen {
    pub fn report(&self, took: Duration) -> Report {
        let at_once = |name, limit, counts: fn(Kind) -> bool| {
            let lives = self.containers.iter().filter(|it| counts(self.jobs[it.job()].kind)).map(life);
            Limit { name, limit, peak: most_at_once(lives) }
        };
        let during_drain = self.containers.iter().filter(|it| self.drained.contains(&life(it).start));
        let mut by_job = BTreeMap::<_, Vec<_>>::new();
        self.containers.iter().for_each(|it| by_job.entry(it.job()).or_default().push(life(it)));
        Report {
            jobs: self.jobs.len(),
            containers: self.containers.len(),
            seconds: took.as_secs_f64(),
            limits: vec![
                at_once("jobs at once in the cluster", AT_ONCE.cluster, |_| true),
                at_once("ad hoc jobs at once", AT_ONCE.ad_hoc, |kind| kind != Kind::Repo),
                at_once("jobs at once of a repository", AT_ONCE.repo, |kind| kind == Kind::Repo),
                at_once("jobs at once with a label", AT_ONCE.scarce, |kind| kind == Kind::Scarce),
                self.rate(),
            ],
            starts_during_drain: during_drain.clone().count(),
            starts_on_drained_node: during_drain.filter(|it| it.node == self.drained_node).count(),
            wait_ms: self.median_waits(&by_job),
            out_of_order: self.out_of_order(),
            wrong_jobs: self.wrong_jobs(&by_job),
        }
    }

    /// The limit counts placements, and containers start a varying time later. So a job counts from its
    /// container's start until a minute after its placement.
    fn rate(&self) -> Limit {
        let starts = self.containers.iter().map(|it| (life(it).start, &self.jobs[it.job()]));
        let metered = starts.filter(|(start, job)| job.kind == Kind::Metered && *start < self.metered_until);
        let peak = most_at_once(metered.map(|(start, job)| start..job.placed + MINUTE));
        Limit { name: "starts per minute with a label", limit: self.starts_per_minute, peak }
    }

    /// Uses placements, because containers may start in another order.
    fn out_of_order(&self) -> usize {
        let jobs: Vec<_> = self.mixed.iter().map(|id| &self.jobs[id]).collect();
        let was_passed = |job: &Job| {
            jobs.iter().any(|it| it.kind == job.kind && it.priority < job.priority && it.placed < job.placed)
        };
        jobs.iter().filter(|job| job.was_placed_once && was_passed(job)).count()
    }

    fn median_waits(&self, by_job: &BTreeMap<&str, Vec<Range<Nanos>>>) -> BTreeMap<i8, u64> {
        let mut waits = BTreeMap::<_, Vec<_>>::new();
        for id in &self.mixed {
            let (job, Some(lives)) = (&self.jobs[id], by_job.get(id.as_str())) else { continue };
            waits.entry(job.priority).or_default().push(lives[0].start.saturating_sub(job.accepted) / MILLI);
        }
        waits.values_mut().for_each(|waits| waits.sort_unstable());
        waits.into_iter().map(|(priority, waits)| (priority, waits[waits.len() / 2])).collect()
    }

    fn wrong_jobs(&self, by_job: &BTreeMap<&str, Vec<Range<Nanos>>>) -> Vec<String> {
        let check = |(id, job): (&String, &Job)| {
            let lives = by_job.get(id.as_str()).map_or(&[][..], Vec::as_slice);
            let wanted = if *id == self.victim { 2 } else { 1 };
            let is_right = job.succeeded && lives.len() == wanted && most_at_once(lives.iter().cloned()) == 1;
            (!is_right).then(|| format!("{id}: succeeded: {}, ran: {lives:?}", job.succeeded))
        };
        self.jobs.iter().filter_map(check).collect()
    }
}

fn life(container: &Container) -> Range<Nanos> {
    container.started.unwrap()..container.ended.unwrap()
}

fn most_at_once(periods: impl Iterator<Item = Range<Nanos>>) -> usize {
    let periods = periods.filter(|period| !period.is_empty());
    let mut changes: Vec<_> = periods.flat_map(|period| [(period.start, 1), (period.end, -1)]).collect();
    changes.sort_unstable();
    let mut now = 0_usize;
    let mut most = 0;
    for (_, change) in changes {
        now = now.saturating_add_signed(change);
        most = most.max(now);
    }
    most
}
