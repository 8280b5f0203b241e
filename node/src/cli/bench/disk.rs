//! The baseline for durable writes: appends records to a file and syncs each before the next.
//!
//! Must not depend on what is compared with it.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::time::{Duration, Instant};

use serde::Serialize;

use super::super::Failure;
use super::figures::{Latencies, Summary, per_second};

/// Size of a record in bytes: about that of a log entry with a small job.
pub const RECORD_BYTES: usize = 512;

#[derive(Debug, Clone, Serialize)]
pub struct Line {
    /// Syncs per second, one after another.
    pub per_second: f64,
    /// Time to write and sync one record.
    pub latency: Option<Summary>,
}

/// Measurements of the disk, summed over several periods.
#[derive(Debug, Default)]
pub struct Disk {
    latencies: Latencies,
    elapsed: Duration,
}

impl Disk {
    /// Appends records to a temporary file in `dir` for this long.
    pub async fn measure(&mut self, dir: &Path, length: Duration) -> Result<(), Failure> {
        let folder = dir.to_owned();
        let measured = tokio::task::spawn_blocking(move || appends(&folder, length)).await;
        let measured = measured.unwrap_or_else(|error| Err(std::io::Error::other(error)));
        let one = measured.map_err(|source| Failure::Disk { dir: dir.to_owned(), source })?;
        self.latencies.extend(one.latencies);
        self.elapsed += one.elapsed;
        Ok(())
    }

    #[must_use]
    pub fn line(self) -> Line {
        let per_second = per_second(self.latencies.count(), self.elapsed);
        Line { per_second, latency: self.latencies.summary() }
    }
}

fn appends(dir: &Path, length: Duration) -> std::io::Result<Disk> {
    let mut file: File = tempfile::tempfile_in(dir)?;
    let record = [0x5a; RECORD_BYTES];
    let (mut latencies, begun) = (Latencies::default(), Instant::now());
    while begun.elapsed() < length {
        let since = Instant::now();
        file.write_all(&record)?;
        file.sync_data()?;
        latencies.push(since.elapsed());
    }
    Ok(Disk { latencies, elapsed: begun.elapsed() })
}
