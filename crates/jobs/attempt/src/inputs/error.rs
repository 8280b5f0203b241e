//! Why a job's inputs cannot be computed.

use domain::JobId;
use job_context::contexts::ContextError;
use workflow::setup::NoSetup;
use workflow::steps::{FieldError, ServicesError};

/// The message may quote values that were computed from secrets.
#[derive(Debug, thiserror::Error)]
pub enum InputsError {
    #[error("job {0} is not in this node's state")]
    UnknownJob(JobId),
    #[error("cannot read the specification of job {job}: {source}")]
    Specification { job: JobId, source: codec::Error },
    #[error(transparent)]
    Setup(#[from] NoSetup),
    #[error(transparent)]
    Contexts(#[from] ContextError),
    #[error(transparent)]
    Container(#[from] FieldError),
    #[error(transparent)]
    Services(#[from] ServicesError),
    /// `container` is the container's key in the workflow file.
    #[error("{container}: {source}")]
    Options { container: String, source: containers::Error },
}
