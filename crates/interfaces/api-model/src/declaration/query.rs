//! The query parameters of a request, as a handler reads them.
//!
//! A parameter is parsed only when the handler asks for its value. So the handler decides which error comes first. For
//! example, it can answer that a run does not exist before it refuses a malformed parameter.

use std::fmt::Display;
use std::marker::PhantomData;
use std::str::FromStr;

use crate::problem::Problem;

/// An error quotes at most this many characters of a value.
const MAX_QUOTED_CHARS: usize = 100;

/// An operation that declares query parameters. `operation!` implements this trait.
pub trait TakesQuery {
    /// A struct with one [`QueryParam`] field for each declared parameter.
    type Params<'a>;

    /// Finds the declared parameters among the decoded names and values of a query.
    fn params(query: &[(String, String)]) -> Self::Params<'_>;
}

/// An optional query parameter of type `T`, not yet parsed. Its errors have the code `Invalid` and name the parameter.
pub struct QueryParam<'a, T> {
    name: &'static str,
    text: Option<&'a str>,
    declared_type: PhantomData<fn() -> T>,
}

impl<'a, T> QueryParam<'a, T> {
    pub fn find(query: &'a [(String, String)], name: &'static str) -> Self {
        Self { name, text: find_text(query, name), declared_type: PhantomData }
    }
}

impl<T: FromStr<Err: Display>> QueryParam<'_, T> {
    /// Parses the value as its declared type.
    pub fn value(&self) -> Result<Option<T>, Problem> {
        parse_text(self.name, self.text)
    }
}

impl QueryParam<'_, bool> {
    /// Parses the flag. A missing flag is false.
    pub fn is_true(&self) -> Result<bool, Problem> {
        Ok(self.value()?.unwrap_or(false))
    }
}

impl QueryParam<'_, String> {
    pub fn text(&self) -> Option<String> {
        self.text.map(str::to_owned)
    }

    /// Parses the text as a stricter type, such as an id.
    pub fn parse<T: FromStr<Err: Display>>(&self) -> Result<Option<T>, Problem> {
        parse_text(self.name, self.text)
    }

    /// Returns the entry of `choices` that equals the text. See [`choose`].
    pub fn one_of(&self, choices: &[&'static str]) -> Result<Option<&'static str>, Problem> {
        self.text.map(|text| choose(self.name, text, choices)).transpose()
    }
}

/// Returns the entry of `choices` that equals `text`. The error names `field` and lists the choices.
pub fn choose(field: &str, text: &str, choices: &[&'static str]) -> Result<&'static str, Problem> {
    let chosen = choices.iter().copied().find(|choice| *choice == text);
    chosen.ok_or_else(|| {
        Problem::invalid(field, format!("{} is not one of {}", quote(text), choices.join(", ")))
    })
}

fn find_text<'a>(query: &'a [(String, String)], name: &str) -> Option<&'a str> {
    query.iter().find(|(key, _)| key == name).map(|(_, text)| text.as_str())
}

fn parse_text<T: FromStr<Err: Display>>(name: &str, text: Option<&str>) -> Result<Option<T>, Problem> {
    let Some(text) = text else { return Ok(None) };
    match text.parse() {
        Ok(value) => Ok(Some(value)),
        Err(error) => Err(malformed(name, text, &error)),
    }
}

fn malformed(name: &str, text: &str, error: &dyn Display) -> Problem {
    Problem::invalid(name, format!("{}: {error}", quote(text)))
}

fn quote(text: &str) -> String {
    let beginning: String = text.chars().take(MAX_QUOTED_CHARS).collect();
    format!("{beginning:?}")
}
