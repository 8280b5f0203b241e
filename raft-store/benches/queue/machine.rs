//! What the kernel has counted for this process, and the speed of the disk.

use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

use crate::Result;
use crate::jobs::SPEC_BYTES;

pub fn peak_memory_mib() -> Result<u64> {
    Ok(counter("/proc/self/status", "VmHWM:")? >> 10)
}

pub fn written_mib() -> Result<u64> {
    Ok(counter("/proc/self/io", "write_bytes:")? >> 20)
}

pub fn processor_time() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// The median time to append one specification to a file and sync it.
pub fn fdatasync_time(dir: &Path) -> Result<Duration> {
    let mut file = tempfile::NamedTempFile::new_in(dir)?;
    let mut times = Vec::new();
    for _ in 0..200 {
        let since = Instant::now();
        file.write_all(&[1; SPEC_BYTES])?;
        file.as_file().sync_data()?;
        times.push(since.elapsed());
    }
    times.sort_unstable();
    Ok(times[times.len() / 2])
}

fn counter(path: &str, name: &str) -> Result<u64> {
    let text = std::fs::read_to_string(path)?;
    let number = text.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next());
    Ok(number.ok_or_else(|| format!("cannot find {name} in {path}"))?.parse()?)
}
