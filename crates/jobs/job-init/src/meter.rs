//! Measures the processor time and the memory of the job's container, from its control group of version 1 or 2.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use job_protocol::usage::{self, Reading};

const GROUPS: &str = "/sys/fs/cgroup";
const INTERVAL: Duration = Duration::from_millis(250);
/// Readings are written at most once in this part of the time so far, so that a long job's file stays small.
const WRITES_PER_JOB: u64 = 100;

pub struct Meter {
    stop: mpsc::Sender<()>,
    thread: JoinHandle<Option<()>>,
}

impl Meter {
    /// Returns None if the job has no container, or cannot see its control group.
    pub fn start(control: &Path) -> Option<Self> {
        let before = processor_millis().filter(|_| control == Path::new("/troupe"))?;
        let file = File::options().append(true).create_new(true).open(control.join(usage::FILE)).ok()?;
        let (stop, stopped) = mpsc::channel();
        let thread = thread::Builder::new().spawn(move || measure(file, before, &stopped)).ok()?;
        Some(Self { stop, thread })
    }

    /// Writes the last reading.
    pub fn finish(self) {
        drop(self.stop);
        let _written = self.thread.join();
    }
}

fn measure(mut file: File, processor_before: u64, stopped: &mpsc::Receiver<()>) -> Option<()> {
    let began = Instant::now();
    let mut written_at = 0;
    let mut peak = 0;
    loop {
        let is_last = stopped.recv_timeout(INTERVAL) != Err(RecvTimeoutError::Timeout);
        let millis = began.elapsed().as_millis() as u64;
        peak = memory_bytes()?.max(peak);
        if is_last || millis - written_at >= millis / WRITES_PER_JOB {
            let processor_millis = processor_millis()?.saturating_sub(processor_before);
            file.write_all(Reading { millis, processor_millis, memory_bytes: peak }.encode().as_bytes())
                .ok()?;
            written_at = millis;
            peak = 0;
        }
        if is_last {
            return Some(());
        }
    }
}

fn read(file: &str) -> Option<String> {
    fs::read_to_string(Path::new(GROUPS).join(file)).ok()
}

fn field(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

fn processor_millis() -> Option<u64> {
    match read("cpuacct/cpuacct.usage") {
        Some(nanos) => Some(nanos.trim().parse::<u64>().ok()? / 1_000_000),
        // The machine's own group, which a container sees without a namespace of its own, lacks this file.
        None => read("memory.current").and(Some(field(&read("cpu.stat")?, "usage_usec")? / 1000)),
    }
}

/// Leaves out cached files, which fill any limit.
fn memory_bytes() -> Option<u64> {
    let (text, names) = match read("memory/memory.stat") {
        Some(text) => (text, ["total_rss", "total_shmem"]),
        None => (read("memory.stat")?, ["anon", "shmem"]),
    };
    names.into_iter().map(|name| field(&text, name)).sum()
}
