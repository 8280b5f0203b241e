//! Derives the ids of traces and spans from the ids of runs, so that every peer gives a span the same id.

use domain::{AttemptId, JobId, RunId};
use sha2::{Digest as _, Sha256};

/// What a span stands for.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Subject {
    Run(RunId),
    /// A job or a group.
    Job(JobId),
    /// A job's time in the queue.
    Queue(JobId),
    Attempt(AttemptId),
    /// The step with this number, from 1.
    Step(AttemptId, usize),
}

impl Subject {
    /// Returns the 128 bits of the run's id. Their end is random, as samplers expect.
    pub(crate) fn trace_id(self) -> Vec<u8> {
        let run = match self {
            Self::Run(run) => run,
            Self::Job(job) | Self::Queue(job) => job.run,
            Self::Attempt(attempt) | Self::Step(attempt, _) => attempt.job.run,
        };
        run.0.to_be_bytes().to_vec()
    }

    /// Links point into traces that an earlier release has sent, so a span's id must never change.
    pub(crate) fn span_id(self) -> Vec<u8> {
        Sha256::digest(self.key())[..8].to_vec()
    }

    /// Returns a text that no other span has. For a run, a job and an attempt, it is the id in the API.
    pub(crate) fn key(self) -> String {
        match self {
            Self::Run(run) => run.to_string(),
            Self::Job(job) => job.to_string(),
            Self::Queue(job) => format!("{job}/queue"),
            Self::Attempt(attempt) => attempt.to_string(),
            Self::Step(attempt, number) => format!("{attempt}/{number}"),
        }
    }
}
