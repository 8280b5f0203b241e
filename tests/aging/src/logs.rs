//! Seals the output of real tools as the logs of attempts.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use domain::{AttemptId, SealedLog, StepResult};
use storage::blobs::Blobs;
use storage::logs::{Content, Frame, LogStore, Stream};

use crate::projects::sorted_entries;

const SAMPLES: &str = "../../crates/output/diagnosis/tests/logs/tune";
/// A tool writes a few lines at a time.
const PIECE_BYTES: usize = 512;
const EXCERPT_BYTES: usize = 1000;

pub struct Logs {
    samples: Vec<Vec<u8>>,
    /// The first log that was sealed from each sample.
    sealed: BTreeMap<usize, SealedLog>,
    next: usize,
    open: LogStore,
    blobs: Blobs,
}

impl Logs {
    pub fn new(folder: PathBuf, blobs: Blobs) -> Result<Self> {
        let files = sorted_entries(&Path::new(env!("CARGO_MANIFEST_DIR")).join(SAMPLES))?;
        let logs = files.iter().filter(|file| file.extension().is_some_and(|ending| ending == "log"));
        let samples = logs.map(fs::read).collect::<Result<_, _>>()?;
        Ok(Self { samples, sealed: BTreeMap::new(), next: 0, open: LogStore::new(folder, u64::MAX), blobs })
    }

    /// Returns the end of the last sealed log, as real text for the excerpt of a failure.
    pub fn end_of_last(&self) -> String {
        let sample = &self.samples[self.next];
        String::from_utf8_lossy(&sample[sample.len().saturating_sub(EXCERPT_BYTES)..]).into_owned()
    }

    /// Returns a log and the size of its output. Unless it `is_unique`, other attempts have the same bytes.
    pub fn seal(
        &mut self,
        attempt: AttemptId,
        steps: &[StepResult],
        is_unique: bool,
    ) -> Result<(SealedLog, u64)> {
        self.next = (self.next + 1) % self.samples.len();
        let sample = &self.samples[self.next];
        if let Some(log) = self.sealed.get(&self.next).filter(|_| !is_unique) {
            return Ok((*log, sample.len() as u64));
        }
        let folder = self.open.attempt_dir(attempt);
        fs::create_dir_all(&folder)?;
        fs::write(folder.join("log"), frames(steps, sample))?;
        let log = self.open.seal(attempt, &self.blobs)?.context("the log is gone")?;
        fs::remove_dir_all(folder)?;
        self.sealed.entry(self.next).or_insert(log);
        Ok((log, sample.len() as u64))
    }
}

/// The last step prints everything.
fn frames(steps: &[StepResult], output: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut offset = 0;
    for (number, step) in steps.iter().enumerate() {
        let printed = if number + 1 == steps.len() { output } else { &[] };
        let pieces = printed.chunks(PIECE_BYTES).map(|piece| Content::Output(Stream::Stdout, piece.to_vec()));
        let end = step.outcome.map(|outcome| Content::StepFinished {
            exit_code: step.exit_code,
            signal: None,
            outcome,
        });
        for content in [Content::StepStarted].into_iter().chain(pieces).chain(end) {
            let frame =
                Frame { at: step.started_at, step: number as u16, spool_end: offset, offset, content };
            frame.encode(&mut bytes);
            offset += frame.output_len();
        }
    }
    bytes
}
