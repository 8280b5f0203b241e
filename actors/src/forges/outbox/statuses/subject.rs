//! The run or job that a status or a check describes.

use domain::{JobId, RunId};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Subject {
    Run(RunId),
    Job(JobId),
}

impl Subject {
    /// Returns the run's job with this index, or else the run itself.
    pub(super) fn new(run: RunId, job: Option<u16>) -> Self {
        job.map_or(Self::Run(run), |index| Self::Job(JobId { run, index }))
    }

    pub(super) fn id(self) -> String {
        match self {
            Self::Run(id) => id.to_string(),
            Self::Job(id) => id.to_string(),
        }
    }

    pub(super) fn run(self) -> RunId {
        match self {
            Self::Run(run) | Self::Job(JobId { run, .. }) => run,
        }
    }

    /// Returns the path of the subject's web page.
    pub(super) fn page(self) -> String {
        match self {
            Self::Run(id) => format!("runs/{id}"),
            Self::Job(id) => format!("jobs/{id}"),
        }
    }
}
