//! Adds and subtracts resources: slots, CPU, memory, disk and devices.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::JobDefinition;

/// Resources that jobs use, or a node's total or free resources. Free resources can be negative, because a
/// node may restart with less capacity.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Amount {
    pub slots: i64,
    pub cpu_millis: i64,
    pub memory_mib: i64,
    pub disk_mib: i64,
    /// Device counts by kind. Kinds with a count of zero are removed.
    pub devices: BTreeMap<Arc<str>, i64>,
    /// In a sum of jobs: how many of them get an equal part of their node's memory. `memory_mib` includes
    /// only the minimum for those jobs.
    pub fair_parts: i64,
    /// In a node's resources: how much memory each job counted in `fair_parts` gets beyond the minimum.
    pub fair_extra_mib: i64,
}

/// The resource that a node is short of.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shortage<'a> {
    Cpu,
    Memory,
    Disk,
    Device(&'a str),
    Slots,
}

impl fmt::Display for Shortage<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cpu => f.write_str("CPUs"),
            Self::Memory => f.write_str("memory"),
            Self::Disk => f.write_str("disk space"),
            Self::Device(kind) => write!(f, "{kind} devices"),
            Self::Slots => f.write_str("slots"),
        }
    }
}

impl Amount {
    pub fn required_by(job: &JobDefinition) -> Self {
        let mut amount = Self {
            slots: 1,
            cpu_millis: job.resources.cpu_millis.into(),
            memory_mib: job.resources.memory_mib.into(),
            fair_parts: job.sizing.has_fair_memory.into(),
            ..Self::default()
        };
        if let Some(more) = &*job.requirements {
            amount.disk_mib = more.disk_mib.into();
            amount.devices.extend(more.devices.iter().map(|(kind, count)| (kind.clone(), i64::from(*count))));
        }
        amount
    }

    pub fn change(&mut self, sign: Sign, other: &Self) {
        let sign = sign as i64;
        self.slots += sign * other.slots;
        self.cpu_millis += sign * other.cpu_millis;
        self.memory_mib += sign * self.memory_of(other);
        self.fair_parts += sign * other.fair_parts;
        self.disk_mib += sign * other.disk_mib;
        for (kind, count) in &other.devices {
            let own = self.devices.entry(kind.clone()).or_default();
            *own += sign * count;
            if *own == 0 {
                self.devices.remove(kind);
            }
        }
    }

    /// Returns the memory that `jobs` take on the node that `self` describes.
    #[inline]
    fn memory_of(&self, jobs: &Self) -> i64 {
        jobs.memory_mib + jobs.fair_parts * self.fair_extra_mib
    }

    pub fn minus(&self, other: &Self) -> Self {
        let mut rest = self.clone();
        rest.change(Sign::Minus, other);
        rest
    }

    /// Returns the first resource of which there is less than `wanted`. Checks disk space and devices only if
    /// they are requested.
    #[inline]
    pub fn shortage<'a>(&self, wanted: &'a Self) -> Option<Shortage<'a>> {
        if self.cpu_millis < wanted.cpu_millis {
            return Some(Shortage::Cpu);
        }
        if self.memory_mib < self.memory_of(wanted) {
            return Some(Shortage::Memory);
        }
        if self.disk_mib.max(0) < wanted.disk_mib {
            return Some(Shortage::Disk);
        }
        if !wanted.devices.is_empty()
            && let Some((kind, _)) =
                wanted.devices.iter().find(|(kind, count)| self.devices.get(*kind) < Some(count))
        {
            return Some(Shortage::Device(kind));
        }
        (self.slots < wanted.slots).then_some(Shortage::Slots)
    }

    #[inline]
    pub fn covers(&self, wanted: &Self) -> bool {
        self.shortage(wanted).is_none()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sign {
    Plus = 1,
    Minus = -1,
}
