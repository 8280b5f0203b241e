//! Which contexts and functions an expression may use.

/// The contexts and functions that expressions may use at one place in a workflow file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Scope {
    /// Context names such as `github`. Matched case-insensitively.
    pub contexts: &'static [&'static str],
    /// The functions that are allowed in addition to the global functions.
    pub functions: &'static [Function],
}

impl Scope {
    /// The scope of values that must not contain expressions.
    pub const NONE: Self = Self { contexts: &[], functions: &[] };

    /// True if no expressions are allowed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.contexts.is_empty() && self.functions.is_empty()
    }

    pub(crate) fn function_names(&self) -> impl Iterator<Item = &'static str> {
        GLOBAL_FUNCTIONS.iter().chain(self.functions).map(|function| function.name)
    }

    pub(crate) fn has_context(&self, name: &str) -> bool {
        self.contexts.iter().any(|known| known.eq_ignore_ascii_case(name))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Function {
    /// Matched case-insensitively.
    pub name: &'static str,
    pub min_arguments: usize,
    pub max_arguments: usize,
}

impl Function {
    #[must_use]
    pub const fn new(name: &'static str, min: usize, max: usize) -> Self {
        Self { name, min_arguments: min, max_arguments: max }
    }
}

/// Functions that are allowed in every expression.
pub(crate) const GLOBAL_FUNCTIONS: [Function; 8] = [
    Function::new("case", 3, usize::MAX),
    Function::new("contains", 2, 2),
    Function::new("endsWith", 2, 2),
    Function::new("format", 1, 255),
    Function::new("fromJSON", 1, 1),
    Function::new("join", 1, 2),
    Function::new("startsWith", 2, 2),
    Function::new("toJSON", 1, 1),
];

/// The status check functions, which test the outcome of earlier steps or jobs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    Success,
    Failure,
    Always,
    Cancelled,
}

impl Status {
    /// Looks up a status function by name, ignoring case.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        match name.to_ascii_lowercase().as_str() {
            "success" => Some(Self::Success),
            "failure" => Some(Self::Failure),
            "always" => Some(Self::Always),
            "cancelled" => Some(Self::Cancelled),
            _ => None,
        }
    }
}
