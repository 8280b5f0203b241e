//! Conditions on a node's attributes, such as `arch == arm64 && (kernel >= 6.1 || zone in [a, b])`.
//!
//! Expressions are stored as text, and `apply` evaluates them. The meaning of a valid text must never change.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::str::FromStr;

use serde::{Deserialize, Serialize};

const MAX_BYTES: usize = 1024;
const MAX_DEPTH: usize = 16;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Expression {
    text: String,
    root: Term,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ExpressionError {
    #[error("the expression has {0} bytes, the limit is {MAX_BYTES}")]
    TooLong(usize),
    #[error("the expression is nested more than {MAX_DEPTH} levels deep")]
    TooDeep,
    #[error("expected {expected} at character {at} of the expression, found {found}")]
    Unexpected { expected: &'static str, at: usize, found: String },
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Term {
    Any(Vec<Term>),
    All(Vec<Term>),
    Not(Box<Term>),
    /// The attribute exists and is not `false`.
    Has(String),
    OneOf(String, Vec<String>),
    /// Compares the attribute with a version number. True if the ordering is among those listed.
    Compare(String, Vec<u64>, &'static [Ordering]),
}

/// A callback that takes an attribute's name and a test, and returns whether any of the attribute's values
/// passes.
type Attributes<'a> = &'a dyn Fn(&str, &dyn Fn(&str) -> bool) -> bool;

impl Expression {
    pub fn is_true(&self, attributes: Attributes<'_>) -> bool {
        self.root.is_true(attributes)
    }
}

impl Term {
    fn is_true(&self, attributes: Attributes<'_>) -> bool {
        match self {
            Self::Any(terms) => terms.iter().any(|term| term.is_true(attributes)),
            Self::All(terms) => terms.iter().all(|term| term.is_true(attributes)),
            Self::Not(term) => !term.is_true(attributes),
            Self::Has(name) => attributes(name, &|value| !value.eq_ignore_ascii_case("false")),
            Self::OneOf(name, values) => {
                attributes(name, &|value| values.iter().any(|one| one.eq_ignore_ascii_case(value)))
            }
            Self::Compare(name, wanted, results) => attributes(name, &|value| {
                // Ignore any suffix after the numbers, as in `6.1.0-18-amd64`.
                let value = value.strip_prefix('v').unwrap_or(value);
                let start = value.split(|c: char| !c.is_ascii_digit() && c != '.').next().unwrap_or_default();
                parse_version(start.trim_end_matches('.'))
                    .is_some_and(|own| results.contains(&own.cmp(wanted)))
            }),
        }
    }
}

/// Parses an integer or a dotted version. Drops trailing zero components, so that `6.0` equals `6`.
fn parse_version(text: &str) -> Option<Vec<u64>> {
    let mut parts: Vec<u64> = text.split('.').map(|part| part.parse().ok()).collect::<Option<_>>()?;
    while parts.pop_if(|last| *last == 0).is_some() {}
    Some(parts)
}

type Parsed<T> = Result<T, ExpressionError>;

struct Parser<'a> {
    text: &'a str,
    /// The input that is still unparsed. Never begins with white space.
    rest: &'a str,
}

impl<'a> Parser<'a> {
    fn parse_or(&mut self, depth: usize) -> Parsed<Term> {
        self.list("||", |parser| parser.list("&&", |parser| parser.parse_unary(depth)).map(Term::All))
            .map(Term::Any)
    }

    fn parse_unary(&mut self, depth: usize) -> Parsed<Term> {
        if depth > MAX_DEPTH {
            return Err(ExpressionError::TooDeep);
        }
        if self.take("!") {
            return Ok(Term::Not(self.parse_unary(depth + 1)?.into()));
        }
        if self.take("(") {
            let inner = self.parse_or(depth + 1)?;
            return self.expect(")", "`)`, `&&` or `||`").map(|()| inner);
        }
        let name = self.word("the name of an attribute")?.to_ascii_lowercase();
        self.parse_comparison(name)
    }

    fn parse_comparison(&mut self, name: String) -> Parsed<Term> {
        use Ordering::{Equal, Greater, Less};
        const ORDERS: [(&str, &[Ordering]); 4] =
            [("<=", &[Less, Equal]), (">=", &[Greater, Equal]), ("<", &[Less]), (">", &[Greater])];
        if self.take("==") {
            return Ok(Term::OneOf(name, vec![self.value()?]));
        }
        if self.take("!=") {
            return Ok(Term::Not(Term::OneOf(name, vec![self.value()?]).into()));
        }
        if let Some((_, results)) = ORDERS.iter().find(|(sign, _)| self.take(sign)) {
            let wrong = self.unexpected("a whole number or a version such as 6.1");
            return Ok(Term::Compare(name, parse_version(&self.value()?).ok_or(wrong)?, results));
        }
        if self.next_word() == "in" && self.take("in") {
            self.expect("[", "`[`")?;
            let values = self.list(",", Self::value)?;
            return self.expect("]", "`]` or `,`").map(|()| Term::OneOf(name, values));
        }
        if self.rest.starts_with('=') { Err(self.unexpected("`==`")) } else { Ok(Term::Has(name)) }
    }

    fn list<T>(&mut self, between: &str, item: impl Fn(&mut Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.take(between) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn value(&mut self) -> Parsed<String> {
        let Some(quote) = self.rest.chars().next().filter(|c| "'\"".contains(*c)) else {
            return self.word("a value").map(str::to_owned);
        };
        let closed = self.rest[1..].split_once(quote).filter(|(value, _)| !value.contains(char::is_control));
        let (value, rest) =
            closed.ok_or_else(|| self.unexpected("a value with a closing quote on the same line"))?;
        self.rest = rest.trim_start();
        Ok(value.to_owned())
    }

    fn next_word(&self) -> &'a str {
        self.rest
            .split(|c: char| !c.is_ascii_alphanumeric() && !"._-/:+".contains(c))
            .next()
            .unwrap_or_default()
    }

    fn word(&mut self, expected: &'static str) -> Parsed<&'a str> {
        let word = self.next_word();
        if !word.is_empty() && self.take(word) { Ok(word) } else { Err(self.unexpected(expected)) }
    }

    fn take(&mut self, token: &str) -> bool {
        let Some(rest) = self.rest.strip_prefix(token) else { return false };
        self.rest = rest.trim_start();
        true
    }

    fn expect(&mut self, token: &str, expected: &'static str) -> Parsed<()> {
        if self.take(token) { Ok(()) } else { Err(self.unexpected(expected)) }
    }

    fn unexpected(&self, expected: &'static str) -> ExpressionError {
        let at = self.text[..self.text.len() - self.rest.len()].chars().count() + 1;
        let found =
            self.rest.split_whitespace().next().map_or("its end".to_owned(), |next| format!("{next:?}"));
        ExpressionError::Unexpected { expected, at, found }
    }
}

impl FromStr for Expression {
    type Err = ExpressionError;

    fn from_str(text: &str) -> Parsed<Self> {
        let text = text.trim();
        if text.len() > MAX_BYTES {
            return Err(ExpressionError::TooLong(text.len()));
        }
        let mut parser = Parser { text, rest: text };
        let root = parser.parse_or(0)?;
        if !parser.rest.is_empty() {
            return Err(parser.unexpected("`&&` or `||`"));
        }
        // Messages quote the text, so it must be one line.
        Ok(Self { text: text.replace(char::is_control, " "), root })
    }
}

impl TryFrom<String> for Expression {
    type Error = ExpressionError;

    fn try_from(text: String) -> Parsed<Self> {
        text.parse()
    }
}

impl From<Expression> for String {
    fn from(expression: Expression) -> Self {
        expression.text
    }
}

impl fmt::Display for Expression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Hashes only the text, so that a later release can change the syntax tree without changing the state hash.
impl Hash for Expression {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.text.hash(hasher);
    }
}
