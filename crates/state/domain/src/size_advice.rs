//! Compares the size of a job with what its last runs have used.

use std::fmt;

use crate::{ResourceUse, Resources, Sizing};

/// Fewer runs than this may have been lucky.
const MIN_RUNS: usize = 3;
/// A job is too large if it reserves this many times its need.
const SPARE_FACTOR: u32 = 4;
/// A job is too small if it reaches this percentage of its limit.
const FULL_PERCENT: u64 = 90;
/// More CPUs would save a shorter job little.
const MIN_BUSY_MILLIS: u64 = 60_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SizeMismatch {
    NearMemoryLimit { used_mib: u32, limit_mib: u32 },
    AtCpuLimit { limit_millis: u32 },
    SpareMemory { used_mib: u32, reserved_mib: u32 },
    SpareCpus { used_millis: u32, reserved_millis: u32 },
}

fn is_full(used: u64, limit: u32) -> bool {
    limit > 0 && used.saturating_mul(100) >= u64::from(limit) * FULL_PERCENT
}

impl ResourceUse {
    #[must_use]
    pub fn is_near_memory_limit(&self) -> bool {
        is_full(self.peak().memory_mib.into(), self.limits.memory_mib)
    }
}

impl SizeMismatch {
    /// `runs` are those of the job with its current size, newest first.
    #[must_use]
    pub fn find(reserved: Resources, sizing: Sizing, runs: &[&ResourceUse]) -> Vec<Self> {
        let mut found = Vec::new();
        if let Some(run) = runs.iter().find(|run| run.is_near_memory_limit()) {
            found.push(Self::NearMemoryLimit {
                used_mib: run.peak().memory_mib,
                limit_mib: run.limits.memory_mib,
            });
        }
        if runs.len() < MIN_RUNS {
            return found;
        }
        let is_busy = |run: &&ResourceUse| {
            run.millis >= MIN_BUSY_MILLIS
                && is_full(run.processor_millis.saturating_mul(1000) / run.millis, run.limits.cpu_millis)
        };
        if !sizing.has_idle_cpus && runs.iter().all(is_busy) {
            found.push(Self::AtCpuLimit { limit_millis: runs[0].limits.cpu_millis });
        }
        let peak = runs.iter().map(|run| run.peak()).fold(Resources::default(), Resources::larger_of);
        let is_spare =
            |used: u32, reserved: u32, default: u32| reserved > default && used <= reserved / SPARE_FACTOR;
        if is_spare(peak.memory_mib, reserved.memory_mib, Resources::DEFAULT.memory_mib) {
            found.push(Self::SpareMemory { used_mib: peak.memory_mib, reserved_mib: reserved.memory_mib });
        }
        if is_spare(peak.cpu_millis, reserved.cpu_millis, Resources::DEFAULT.cpu_millis) {
            found
                .push(Self::SpareCpus { used_millis: peak.cpu_millis, reserved_millis: reserved.cpu_millis });
        }
        found
    }
}

impl fmt::Display for SizeMismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let memory = |mib: u32| common::size::format(u64::from(mib) << 20);
        let cpus = |millis: u32| f64::from(millis) / 1000.0;
        match *self {
            Self::NearMemoryLimit { used_mib, limit_mib } => {
                write!(
                    f,
                    "it has used {} of its {}; give it more memory",
                    memory(used_mib),
                    memory(limit_mib)
                )
            }
            Self::AtCpuLimit { limit_millis } => {
                write!(f, "it stays at its CPU limit of {:.1}; more may make it faster", cpus(limit_millis))
            }
            Self::SpareMemory { used_mib, reserved_mib } => {
                write!(f, "it reserves {}, but has used at most {}", memory(reserved_mib), memory(used_mib))
            }
            Self::SpareCpus { used_millis, reserved_millis } => {
                write!(
                    f,
                    "it reserves {:.1} CPUs, but has used at most {:.1}",
                    cpus(reserved_millis),
                    cpus(used_millis)
                )
            }
        }
    }
}
