//! The baseline for durable writes: appends records to a file and syncs each before the next.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::time::{Duration, Instant};

use serde::Serialize;

use super::statistics::{Latencies, Summary, per_second};
use crate::cli::Failure;

/// Size of a record in bytes: about that of a log entry with a small job.
pub const RECORD_BYTES: usize = 512;

#[derive(Debug, Clone, Serialize)]
pub struct DiskBaseline {
    /// Syncs per second, one after another.
    pub per_second: f64,
    /// Time to write and sync one record.
    pub latency: Option<Summary>,
}

/// Measurements of the disk, summed over several periods.
#[derive(Debug, Default)]
pub struct DiskProbe {
    latencies: Latencies,
    elapsed: Duration,
}

impl DiskProbe {
    /// Appends records to a temporary file in `dir` for this long.
    pub async fn measure(&mut self, dir: &Path, length: Duration) -> Result<(), Failure> {
        let folder = dir.to_owned();
        let measured = tokio::task::spawn_blocking(move || append_records(&folder, length)).await;
        let measured = measured.unwrap_or_else(|error| Err(std::io::Error::other(error)));
        let one = measured.map_err(|source| Failure::DiskBenchmark { dir: dir.to_owned(), source })?;
        self.latencies.extend(one.latencies);
        self.elapsed += one.elapsed;
        Ok(())
    }

    #[must_use]
    pub fn into_baseline(self) -> DiskBaseline {
        let per_second = per_second(self.latencies.count(), self.elapsed);
        DiskBaseline { per_second, latency: self.latencies.summary() }
    }
}

fn append_records(dir: &Path, length: Duration) -> std::io::Result<DiskProbe> {
    let mut file: File = tempfile::tempfile_in(dir)?;
    let record = [0x5a; RECORD_BYTES];
    let (mut latencies, begun) = (Latencies::default(), Instant::now());
    while begun.elapsed() < length {
        let since = Instant::now();
        file.write_all(&record)?;
        file.sync_data()?;
        latencies.push(since.elapsed());
    }
    Ok(DiskProbe { latencies, elapsed: begun.elapsed() })
}
