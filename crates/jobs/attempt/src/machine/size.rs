//! The CPUs and memory that a job gets on this node. Pure.

use common::size::MIB;
use domain::{Capacity, JobDefinition, Resources};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct JobSize {
    /// The combined limits of all the job's containers. 0 means no limit.
    pub limits: Resources,
    /// The CPU share that the job is guaranteed when all CPUs are busy.
    pub reserved_cpu_millis: u32,
    /// Whether the job states no resources, so that the queue's policy decides them.
    pub is_unsized: bool,
    /// What the job may use beyond its limit, while no other job needs it.
    pub idle_memory_mib: u32,
    /// The bytes to which `--memory` limits the job's own container.
    pub memory_option: Option<u64>,
}

impl JobSize {
    /// Computes a job's limits on this node. `machine_cpus` is the machine's CPU count, which may exceed what
    /// the node offers.
    pub fn on_node(job: &JobDefinition, node: Capacity, machine_cpus: usize) -> Self {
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
            idle_memory_mib: 0,
            memory_option: None,
        }
    }

    /// Lets the job use the rest of the node's memory while that is idle.
    pub(crate) fn with_idle_memory(self, node: Capacity) -> Self {
        Self { idle_memory_mib: node.resources.memory_mib.saturating_sub(self.limits.memory_mib), ..self }
    }

    /// The memory at which the kernel kills a process of the job. 0 means no limit.
    pub fn max_memory_mib(self) -> u32 {
        self.limits.memory_mib + self.idle_memory_mib
    }

    /// Explains a kill by the kernel, and names the setting that gives the job more.
    pub fn out_of_memory_message(self) -> String {
        format!("out of memory: the kernel killed a process; {}", self.describe_memory_limit())
    }

    pub fn describe_memory_limit(self) -> String {
        let max = self.max_memory_mib();
        let setting = self.memory_setting();
        match self.memory_option.map(|bytes| bytes.div_ceil(MIB)).filter(|own| *own != u64::from(max)) {
            Some(own) => format!(
                "its container has {own} MiB, of the job's {max} MiB; to give it more, set --memory in its options"
            ),
            None if self.idle_memory_mib > 0 => format!(
                "the job has {max} MiB, which is all that its node has for jobs (node.memory_mib); to get a larger \
                 node, set {setting}"
            ),
            None => format!("the job has {max} MiB; to give it more, set {setting}"),
        }
    }

    /// Names the setting that reserves memory for the job.
    pub fn memory_setting(self) -> &'static str {
        match self.is_unsized {
            true => {
                "memory_mib for its label or repository in `troupe queue policy`, or x-troupe.resources.memory"
            }
            false => "x-troupe.resources.memory, or --memory-mib for an ad hoc job",
        }
    }
}
