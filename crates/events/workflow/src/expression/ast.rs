//! The syntax tree of an expression.

use std::fmt;
use std::sync::Arc;

use super::value::Value;
use crate::budget::ENTRY_OVERHEAD_BYTES;

/// A parsed expression. Cheap to clone.
#[derive(Clone)]
pub struct Expression {
    pub(crate) text: Arc<str>,
    pub(crate) root: Arc<Node>,
    /// The original string, if it mixed plain text and `${{ }}`. `text` then holds the equivalent `format`
    /// call.
    pub(crate) interpolated: Option<Arc<str>>,
}

#[derive(Debug)]
pub(crate) enum Node {
    Literal(Value),
    /// The context's name as written.
    Context(String),
    /// `a.b` or `a['b']`.
    Index(Box<Node>, Box<Node>),
    /// `a.*`
    All(Box<Node>),
    Not(Box<Node>),
    /// A chain of comparisons, evaluated from left to right. Stored as a list, so that a long chain does not
    /// become a deep tree.
    Compare(Box<Node>, Vec<(Comparison, Node)>),
    /// Two or more operands. Evaluation stops at the first falsy operand.
    And(Vec<Node>),
    Or(Vec<Node>),
    /// The function's name in lower case, and its arguments.
    Call(String, Vec<Node>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Comparison {
    Equal,
    NotEqual,
    Greater,
    GreaterEqual,
    Less,
    LessEqual,
}

/// A context, a property or a function that [`Expression::visit`] found in an expression.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Visit<'a> {
    /// The context's name as written.
    Context(&'a str),
    /// A context's property with a fixed name, such as `secrets.KEY`. Both names are as written.
    Property { context: &'a str, name: &'a str },
    /// The function's name in lower case.
    Call(&'a str),
}

impl Expression {
    /// Returns the expression's source text, without surrounding white space.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns the string if the whole expression is one string literal, as in `${{ '{{' }}`.
    #[must_use]
    pub fn literal_text(&self) -> Option<&str> {
        match &*self.root {
            Node::Literal(Value::String(text)) => Some(text),
            _ => None,
        }
    }

    /// Returns the text outside `${{ }}`, such as ` == 'b'` in `${{ a }} == 'b'`. A condition with such text
    /// is always true, because the combined string is never empty.
    #[must_use]
    pub fn surrounding_text(&self) -> Option<String> {
        let Node::Call(name, arguments) = &*self.root else { return None };
        let Some(Node::Literal(Value::String(format))) = arguments.first().filter(|_| name == "format")
        else {
            return None;
        };
        let placeholders = (0..arguments.len() - 1).map(|index| format!("{{{index}}}"));
        let around =
            placeholders.fold(format.to_string(), |text, placeholder| text.replace(&placeholder, ""));
        // The result is empty if the format string consists only of placeholders.
        Some(around).filter(|around| !around.is_empty())
    }

    /// Returns true if the expression calls `success()`, `failure()`, `always()` or `cancelled()`.
    #[must_use]
    pub fn has_status_function(&self) -> bool {
        let mut asks = false;
        self.visit(&mut |seen| {
            asks |= matches!(seen, Visit::Call(name) if super::Status::from_name(name).is_some());
        });
        asks
    }

    /// Calls `see` for every context, property of a context and function in the expression.
    pub fn visit(&self, see: &mut dyn FnMut(Visit<'_>)) {
        self.root.visit(see);
    }

    /// Approximate memory use in bytes.
    pub(crate) fn size(&self) -> usize {
        2 * self.text.len()
            + self.interpolated.as_ref().map_or(0, |text| text.len())
            + ENTRY_OVERHEAD_BYTES * self.root.count()
    }
}

impl Node {
    /// Counts the nodes in this tree.
    fn count(&self) -> usize {
        1 + match self {
            Self::Literal(_) | Self::Context(_) => 0,
            Self::All(subject) | Self::Not(subject) => subject.count(),
            Self::Index(subject, index) => subject.count() + index.count(),
            Self::Compare(first, rest) => {
                first.count() + rest.iter().map(|(_, operand)| operand.count()).sum::<usize>()
            }
            Self::And(parts) | Self::Or(parts) | Self::Call(_, parts) => parts.iter().map(Self::count).sum(),
        }
    }

    fn visit(&self, see: &mut dyn FnMut(Visit<'_>)) {
        match self {
            Self::Literal(_) => {}
            Self::Context(name) => see(Visit::Context(name)),
            Self::All(subject) | Self::Not(subject) => subject.visit(see),
            Self::Index(a, b) => {
                if let (Self::Context(context), Self::Literal(Value::String(name))) = (&**a, &**b) {
                    see(Visit::Property { context, name });
                }
                a.visit(see);
                b.visit(see);
            }
            Self::Compare(first, rest) => {
                first.visit(see);
                rest.iter().for_each(|(_, operand)| operand.visit(see));
            }
            Self::And(parts) | Self::Or(parts) => parts.iter().for_each(|part| part.visit(see)),
            Self::Call(name, arguments) => {
                see(Visit::Call(name));
                arguments.iter().for_each(|argument| argument.visit(see));
            }
        }
    }
}

impl fmt::Debug for Expression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "${{{{ {} }}}}", self.text)
    }
}

impl PartialEq for Expression {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}
