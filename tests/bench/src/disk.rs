//! Measures the disk baseline: appends records to a file and syncs after each record.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::time::{Duration, Instant};

use serde::Serialize;

use super::error::Error;
use super::statistics::{Latencies, Summary, per_second};
use client::Failure;

/// Record size in bytes, about the size of a Raft entry that holds a small job.
pub const RECORD_BYTES: usize = 512;

#[derive(Debug, Clone, Serialize)]
pub struct DiskBaseline {
    /// Sequential syncs per second.
    pub per_second: f64,
    /// Time to write and sync one record.
    pub latency: Option<Summary>,
}

/// Accumulates sync latencies over several calls of `measure`.
#[derive(Debug, Default)]
pub struct DiskProbe {
    latencies: Latencies,
    elapsed: Duration,
}

impl DiskProbe {
    /// Appends and syncs records in a temporary file in `dir` for the duration `length`.
    pub async fn measure(&mut self, dir: &Path, length: Duration) -> Result<(), Failure> {
        let folder = dir.to_owned();
        let measured = tokio::task::spawn_blocking(move || append_records(&folder, length)).await;
        let measured = measured.unwrap_or_else(|error| Err(std::io::Error::other(error)));
        let one = measured.map_err(|source| Error::Disk { dir: dir.to_owned(), source })?;
        self.latencies.merge(one.latencies);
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
    let mut latencies = Latencies::default();
    let begun = Instant::now();
    while begun.elapsed() < length {
        let since = Instant::now();
        file.write_all(&record)?;
        file.sync_data()?;
        latencies.push(since.elapsed());
    }
    Ok(DiskProbe { latencies, elapsed: begun.elapsed() })
}
