//! Why a step, a hook or a container of a job cannot start.

use std::fmt;

use crate::budget::BudgetExceeded;
use crate::diagnostic::{Diagnostic, truncate};
use crate::expression;

/// Longer errors of a field are truncated. An error may quote a long value.
const MAX_ERROR_CHARS: usize = 2000;

/// A field of a step or a job that cannot be evaluated.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct FieldError {
    /// The file's path, with line and column if they are known. Empty if the job has no file.
    pub place: String,
    /// The field's key, such as `env.NAME`.
    pub field: String,
    pub problem: Box<FieldProblem>,
}

impl fmt::Display for FieldError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { place, field, problem } = self;
        let separator = if place.is_empty() { "" } else { ": " };
        f.write_str(&truncate(&format!("{place}{separator}{field}: {problem}"), MAX_ERROR_CHARS))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FieldProblem {
    /// The position is left out, because it refers to the field's text and not to the file.
    #[error("{}", .0.message)]
    Invalid(Diagnostic),
    #[error(transparent)]
    Expression(expression::Error),
    #[error("the values take {0}")]
    TooLarge(BudgetExceeded),
    #[error("expected a map of names and values")]
    NotMap,
    #[error("expected true or false, found {found:?}")]
    NotBoolean { found: String },
    #[error("expected a number of minutes above 0, found {found:?}")]
    NotMinutes { found: String },
}

/// Why a job's services cannot be evaluated.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ServicesError {
    /// An error in `services` as a whole.
    #[error(transparent)]
    Field(#[from] FieldError),
    #[error("services.{name}: {error}")]
    Service { name: String, error: FieldError },
    #[error("services: the values take {0}")]
    TooLarge(BudgetExceeded),
}

/// Why a step fails apart from what its program does.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum StepError {
    #[error(transparent)]
    Field(#[from] FieldError),
    #[error("{path}: actions are nested more than {limit} levels deep")]
    NestedTooDeep { path: String, limit: usize },
    #[error(
        "unknown shell {shell:?}. Allowed: bash, sh, python, pwsh, or a command with {{0}} in place of the \
         script file; on Windows also cmd and powershell"
    )]
    UnknownShell { shell: String },
    #[error("unclosed quote in {command:?}")]
    UnclosedQuote { command: String },
    /// `lookup` is the reason of [`super::ActionLookup::Unusable`].
    #[error("{place}: {lookup}")]
    UnusableAction { place: String, lookup: String },
    /// The built-in action lacks a feature, and the published one is [`super::ActionLookup::Unusable`].
    #[error("the built-in action cannot {feature}, and {lookup}")]
    NoPublishedAction { feature: &'static str, lookup: String },
    #[error(
        "{place}: the workspace has no action.yml in {path:?}; check it out first, and use no link that leaves \
         the workspace"
    )]
    NotInWorkspace { place: String, path: String },
    #[error("the outputs, variables and states of the job's steps take {0}; this step's are not kept")]
    CarryOver(BudgetExceeded),
}
