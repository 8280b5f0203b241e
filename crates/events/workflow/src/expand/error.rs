//! Why a workflow gives no run, or a run that has failed from the start.

use domain::limits;

use crate::diagnostic::Diagnostic;
use crate::expression;

/// Maximum size of one job's stored contexts, as JSON.
pub(super) const MAX_CONTEXTS_BYTES: usize = 64 * 1024;

/// Why a workflow's jobs cannot be created. `path` is that of the workflow file.
#[derive(Debug, thiserror::Error)]
pub(super) enum ExpandError {
    #[error("{path}:{diagnostic}")]
    InFile { path: String, diagnostic: Diagnostic },
    #[error("{}", super::file::list_errors(path, errors))]
    InSteps { path: String, errors: Vec<Diagnostic> },
    #[error("{path}: {error}")]
    Inputs { path: String, error: InputError },
    #[error("{path}: {excess}")]
    TooLarge { path: String, excess: RunTooLarge },
    #[error("{path}: the matrix of a job has no combinations")]
    EmptyMatrix { path: String },
    #[error("the matrix and inputs of a job are larger than {MAX_CONTEXTS_BYTES} bytes")]
    ContextsTooLarge,
    #[error(transparent)]
    Encode(#[from] EncodeError),
    #[error("{path} was not stored with the job")]
    NotStored { path: String },
    #[error("{path} can no longer be read")]
    NoLongerReadable { path: String },
    #[error("{path} no longer has a job {id:?}")]
    JobGone { path: String, id: String },
}

impl ExpandError {
    pub(super) fn in_file(path: &str, diagnostic: Diagnostic) -> Self {
        Self::InFile { path: path.to_owned(), diagnostic }
    }

    pub(super) fn too_large(path: &str, excess: RunTooLarge) -> Self {
        Self::TooLarge { path: path.to_owned(), excess }
    }
}

/// The limit of the cluster that a run exceeds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RunTooLarge {
    #[error("the run takes more than {} jobs, those of matrices included", limits::MAX_JOBS_PER_RUN)]
    Jobs,
    #[error("the run takes {bytes} bytes, the limit is {}", limits::MAX_SPEC_BYTES)]
    Bytes { bytes: usize },
}

/// Why a workflow file gets no run for an event.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum NotStarted {
    #[error("the workflow cannot be read")]
    Unreadable,
    /// No trigger matches. The reason is that of [`super::skip_reason`].
    #[error("{reason}")]
    Skipped { reason: String },
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("there is no workflow {name} at this commit. Available: {}", list_or_none(available))]
pub struct NoSuchWorkflow {
    pub name: String,
    /// The paths of the commit's workflow files.
    pub available: Vec<String>,
}

/// Why a specification cannot be stored in the cluster.
#[derive(Debug, thiserror::Error)]
pub enum EncodeError {
    /// The caller chooses the encoding, so this crate does not know the type of its error.
    #[error(transparent)]
    Encoder(Box<dyn std::error::Error + Send + Sync>),
}

/// Why a workflow refuses the inputs of a dispatch or of a call.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InputError {
    #[error("\"on\" has no workflow_dispatch")]
    NotDispatchable,
    #[error("inputs.{name}: unknown input.{} Allowed: {}", suggestion(closest.as_deref()), list_or_none(declared))]
    Unknown { name: String, closest: Option<String>, declared: Vec<String> },
    #[error("inputs.{name}: required, but not given")]
    Missing { name: String },
    #[error("inputs.{name}: {error}")]
    Default { name: String, error: Box<expression::Error> },
    #[error("inputs.{name}: {error}")]
    WrongType { name: String, error: InputTypeError },
    #[error("inputs: more than {limit} bytes in total")]
    TooLarge { limit: usize },
}

/// Why a value does not suit the type of its input.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InputTypeError {
    #[error("expected a single value, found a list or a map")]
    NotSingle,
    #[error("expected true or false, found {found:?}")]
    NotBoolean { found: String },
    #[error("expected a number, found {found:?}")]
    NotNumber { found: String },
    #[error("unknown option {found:?}. Allowed: {}", options.join(", "))]
    UnknownOption { found: String, options: Vec<String> },
}

/// Why a stored text with expressions has no value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TextError {
    /// The position is left out, because it refers to the text and not to a file.
    #[error("{}", .0.message)]
    Invalid(Diagnostic),
    #[error(transparent)]
    Evaluation(expression::Error),
}

fn list_or_none(names: &[String]) -> String {
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}

fn suggestion(closest: Option<&str>) -> String {
    closest.map(|name| format!(" Did you mean {name:?}?")).unwrap_or_default()
}
