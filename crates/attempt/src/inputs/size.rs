//! The CPUs and memory that a job gets on this node. Pure.

use domain::{Capacity, JobDefinition, Resources};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct JobSize {
    /// The combined limits of all the job's containers. 0 means no limit.
    pub(crate) limits: Resources,
    /// The CPU share that the job is guaranteed when all CPUs are busy.
    pub(crate) reserved_cpu_millis: u32,
    /// Whether the job states no resources, so that the queue's policy decides them.
    pub(crate) is_unsized: bool,
    /// Whether the options of the job's container limit its memory further.
    pub(crate) has_memory_option: bool,
}

impl JobSize {
    /// Computes a job's limits on this node. `machine_cpus` is the machine's CPU count, which may exceed what
    /// the node offers.
    pub(crate) fn on_node(job: &JobDefinition, node: Capacity, machine_cpus: usize) -> Self {
        let mut limits = job.resources;
        if job.sizing.has_fair_memory {
            limits.memory_mib = node.fair_memory_mib();
        }
        if job.sizing.has_idle_cpus {
            let offered = node.resources.cpu_millis;
            limits.cpu_millis = if offered as usize / 1000 < machine_cpus { offered } else { 0 };
        }
        Self {
            limits,
            reserved_cpu_millis: job.resources.cpu_millis,
            is_unsized: job.sizing.is_unsized,
            has_memory_option: false,
        }
    }

    /// Explains an out-of-memory kill, and names the setting that gives the job more.
    pub(crate) fn out_of_memory_message(self) -> String {
        let setting = match self.is_unsized {
            _ if self.has_memory_option => "--memory in the options of its container, up to that",
            true => {
                "memory_mib for its label or repository in `troupe queue policy`, or x-troupe.resources.memory"
            }
            false => "x-troupe.resources.memory, or --memory-mib for an ad hoc job",
        };
        let has = self.limits.memory_mib;
        format!(
            "out of memory: the kernel killed a process; the job has {has} MiB; to give it more, set {setting}"
        )
    }
}
