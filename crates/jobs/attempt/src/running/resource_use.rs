//! Reduces the init's readings of processor time and memory to the few samples that an attempt reports.

use std::io::{self, Read};

use domain::{ResourceUse, Resources};
use job_protocol::usage::Reading;
use traced::blocking;

use super::RunningAttempt;

/// A job of a week writes a tenth of this.
const MAX_FILE_BYTES: u64 = 512 * 1024;
/// The job can write the readings itself, so they are cut to the longest job (7 days) and the largest node.
pub const MAX_MILLIS: u64 = 7 * 24 * 3600 * 1000;
const MAX_CPUS: u64 = 1024;
/// A sample covers at least this long, unless the job is shorter.
const MIN_SAMPLE_MILLIS: u64 = 1000;

pub(super) async fn collect(running: &RunningAttempt, was_oom_killed: bool) -> Option<Box<ResourceUse>> {
    if !running.directories.init_has_started() {
        return None;
    }
    let directories = running.directories.clone();
    // A driver's machine has no such file.
    let read = move || {
        io::read_to_string(directories.open_control_file(job_protocol::usage::FILE)?.take(MAX_FILE_BYTES))
    };
    let text = blocking(read).await.ok()?;
    let mut readings = Vec::from_iter(text.lines().filter_map(Reading::decode));
    let size = running.inputs.size;
    // A process can reach the limit and be killed between two readings.
    if let Some(last) = readings.last_mut().filter(|_| was_oom_killed) {
        last.memory_bytes = size.memory_option.unwrap_or(u64::from(size.max_memory_mib()) << 20);
    }
    summarize(&readings, size.limits).map(Box::new)
}

pub fn summarize(readings: &[Reading], limits: Resources) -> Option<ResourceUse> {
    let last = readings.last()?;
    let millis = last.millis.clamp(1, MAX_MILLIS);
    let count = (millis / MIN_SAMPLE_MILLIS).clamp(1, ResourceUse::MAX_SAMPLES as u64);
    let mut samples = Vec::<Resources>::new();
    let mut rest = readings;
    let mut before = Reading::default();
    for number in 1..=count {
        let end = millis * number / count;
        let length = rest.iter().take_while(|one| one.millis <= end || number == count).count();
        let (own, later) = rest.split_at(length);
        // A paused job has no readings.
        let now = own.last().copied().unwrap_or(before);
        let used = now.processor_millis.saturating_sub(before.processor_millis);
        let passed = now.millis.saturating_sub(before.millis);
        let memory = own.iter().map(|one| one.memory_bytes).max().unwrap_or(before.memory_bytes);
        samples.push(Resources {
            cpu_millis: (used.saturating_mul(1000) / passed.max(1)).min(MAX_CPUS * 1000) as u32,
            memory_mib: u32::try_from(memory.div_ceil(1 << 20)).unwrap_or(u32::MAX),
        });
        rest = later;
        before = now;
    }
    let processor_millis = last.processor_millis.min(millis * MAX_CPUS);
    Some(ResourceUse { millis, processor_millis, limits, samples: samples.into() })
}
