//! Why a job's contexts cannot be built.

use domain::JobId;
use workflow::expression::JsonError;

#[derive(Debug, thiserror::Error)]
pub enum ContextError {
    #[error("job {0} is not in the state")]
    UnknownJob(JobId),
    #[error("cannot read the contexts of job {job}: {source}")]
    Unreadable { job: JobId, source: serde_json::Error },
    #[error(transparent)]
    Value(#[from] JsonError),
    #[error("secrets: too many levels of called workflows")]
    TooManyCalls,
    #[error("secrets: those passed to the workflow take more than {} MiB", limit_bytes >> 20)]
    SecretsTooLarge { limit_bytes: usize },
    #[error("needs: the outputs of called workflows take more than {} MiB", limit_bytes >> 20)]
    OutputsTooLarge { limit_bytes: usize },
}
