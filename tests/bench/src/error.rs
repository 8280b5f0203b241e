//! The errors that only a benchmark has, and their exit codes.

use std::path::PathBuf;

use client::Failure;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("cannot measure the disk of {}: {source} (see --disk)", dir.display())]
    Disk { dir: PathBuf, source: std::io::Error },
    #[error(
        "this needs {wanted} open files, but the limit is {allowed}; raise `ulimit -Hn` or use fewer clients"
    )]
    OpenFileLimit {
        wanted: u64,
        /// The hard limit, which only the system's administrator can raise.
        allowed: u64,
    },
    #[error("the first {kind} failed, so there is nothing to measure: {why}")]
    WarmUpFailed { kind: &'static str, why: String },
    #[error("timed out waiting for {what}; see the nodes' logs for the reason")]
    FailoverTimeout { what: &'static str },
    #[error("{command:?} ended with {status}")]
    HookFailed { command: String, status: String },
    #[error(transparent)]
    Certificates(#[from] transport::Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let exit_code = match error {
            Error::WarmUpFailed { .. } | Error::FailoverTimeout { .. } | Error::HookFailed { .. } => 1,
            Error::Disk { .. } | Error::OpenFileLimit { .. } => 2,
            Error::Certificates(_) => 6,
        };
        Self::Node { exit_code, error: Box::new(error) }
    }
}
