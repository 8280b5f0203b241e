//! Plans the faults of a seed. Each seed uses only a few classes, so that over many seeds each class occurs
//! alone and in combination with every other.

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

/// A class of faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    /// Some nodes and the rest cannot reach each other.
    Partition,
    /// One node cannot reach another, but the other can reach it.
    OneWay,
    /// Data between two nodes is delayed.
    Delay,
    /// Connections between two nodes break.
    Loss,
    /// A process dies. Everything it wrote is kept.
    Kill,
    /// A node loses power. Data that was not synced is lost.
    PowerLoss,
    /// All nodes lose power at once.
    Blackout,
    /// A process is stopped cleanly and started again.
    Restart,
    /// A process stops running for a while without noticing.
    Pause,
    /// A wall clock jumps.
    ClockJump,
    /// A node's clock runs too fast or too slow.
    ClockRate,
    /// A disk is slow.
    SlowDisk,
    /// A sync fails.
    SyncError,
    /// A disk is full.
    DiskFull,
    /// The jobs of one push fill the disks of all nodes.
    AllDisksFull,
    /// A disk is replaced by an empty one.
    Wipe,
    /// The leader is asked to hand over.
    Transfer,
    /// Members become learners, and voters again.
    Membership,
}

pub const CLASSES: [Class; 18] = [
    Class::Partition,
    Class::OneWay,
    Class::Delay,
    Class::Loss,
    Class::Kill,
    Class::PowerLoss,
    Class::Blackout,
    Class::Restart,
    Class::Pause,
    Class::ClockJump,
    Class::ClockRate,
    Class::SlowDisk,
    Class::SyncError,
    Class::DiskFull,
    Class::AllDisksFull,
    Class::Wipe,
    Class::Transfer,
    Class::Membership,
];

impl Class {
    /// The name in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Partition => "partition",
            Self::OneWay => "one-way cut",
            Self::Delay => "delay",
            Self::Loss => "loss",
            Self::Kill => "kill",
            Self::PowerLoss => "power loss",
            Self::Blackout => "power loss of all",
            Self::Restart => "restart in order",
            Self::Pause => "pause",
            Self::ClockJump => "clock jump",
            Self::ClockRate => "clock rate",
            Self::SlowDisk => "slow disk",
            Self::SyncError => "sync error",
            Self::DiskFull => "full disk",
            Self::AllDisksFull => "all disks full",
            Self::Wipe => "wiped disk",
            Self::Transfer => "leader transfer",
            Self::Membership => "membership change",
        }
    }
}

/// An action to take now.
#[derive(Debug, Clone)]
pub enum FaultAction {
    /// Begin a fault.
    Begin(Class, Target),
    /// End the effects of a fault on the network from one node to another.
    Heal(usize, usize),
    /// End the effects of a fault on a node.
    Recover(usize),
}

/// The affected nodes, and how severe the fault is.
#[derive(Debug, Clone)]
pub struct Target {
    pub node: usize,
    pub other: usize,
    /// One side of a partition.
    pub side: Vec<usize>,
    /// Duration in milliseconds.
    pub millis: u64,
    /// Severity, from 0 to 1.
    pub strength: f64,
}

/// Generates the faults of a seed.
#[derive(Debug)]
pub struct Faults {
    rng: SmallRng,
    nodes: usize,
    classes: Vec<Class>,
    pace: u64,
    next: u64,
    over: Vec<(u64, FaultAction)>,
}

impl Faults {
    #[must_use]
    pub fn new(seed: u64, nodes: usize) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed);
        let count = rng.random_range(2..=7);
        let mut classes: Vec<Class> = CLASSES.sample(&mut rng, count).copied().collect();
        classes.sort_unstable();
        let pace = [300, 800, 2000][rng.random_range(0..3)];
        // Some clusters are disturbed while they start.
        let next = rng.random_range(0..3000);
        Self { rng, nodes, classes, pace, next, over: Vec::new() }
    }

    #[must_use]
    pub fn classes(&self) -> &[Class] {
        &self.classes
    }

    /// Returns the actions that are due at this time.
    pub fn step(&mut self, now: u64) -> Vec<FaultAction> {
        let (due, later): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.over).into_iter().partition(|(at, _)| *at <= now);
        self.over = later;
        let mut acts: Vec<FaultAction> = due.into_iter().map(|(_, act)| act).collect();
        if now >= self.next {
            self.next = now + self.rng.random_range(self.pace / 4..=self.pace * 2);
            acts.extend(self.begin(now));
        }
        acts
    }

    fn begin(&mut self, now: u64) -> Option<FaultAction> {
        let class = *self.classes.choose(&mut self.rng)?;
        let node = self.rng.random_range(0..self.nodes);
        let other = (node + self.rng.random_range(1..self.nodes)) % self.nodes;
        let mut side: Vec<usize> = (0..self.nodes).filter(|_| self.rng.random_bool(0.4)).collect();
        if side.is_empty() || side.len() == self.nodes {
            side = vec![node];
        }
        let millis = [100, 600, 2500][self.rng.random_range(0..3)] * self.rng.random_range(1..=4);
        let target = Target { node, other, side, millis, strength: self.rng.random_range(0.0..1.0) };
        let end = now + millis;
        match class {
            Class::Partition => {
                for from in &target.side {
                    for to in (0..self.nodes).filter(|to| !target.side.contains(to)) {
                        self.over.push((end, FaultAction::Heal(*from, to)));
                        self.over.push((end, FaultAction::Heal(to, *from)));
                    }
                }
            }
            Class::OneWay | Class::Delay => self.over.push((end, FaultAction::Heal(node, other))),
            Class::ClockRate | Class::SlowDisk | Class::DiskFull | Class::SyncError => {
                self.over.push((end, FaultAction::Recover(node)));
            }
            Class::AllDisksFull => {
                self.over.extend((0..self.nodes).map(|node| (end, FaultAction::Recover(node))));
            }
            _ => {}
        }
        Some(FaultAction::Begin(class, target))
    }
}
