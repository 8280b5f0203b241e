//! Evaluates the expressions of a step. Errors name the field and the place of the step.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use domain::{StepSpec, Variables};

use crate::budget::{Budget, size_of_texts, size_of_variables};
use crate::complaints::Complaints;
use crate::diagnostic::{At, cut_at};
use crate::expression::{Environment, Expression, Function, NoEnvironment, Object, Scope, Value};
use crate::graph;
use crate::model::Condition;
use crate::{expression, schema};

const CONTEXTS: &[&str] =
    &["github", "inputs", "vars", "needs", "strategy", "matrix", "secrets", "steps", "job", "runner", "env"];
const HASH_FILES: Function = Function::new("hashFiles", 1, 255);
/// Allows everything that any text of a step or job may use. What is not allowed in a particular place was
/// refused when the file was read.
const TEXT: Scope = Scope { contexts: CONTEXTS, functions: &[HASH_FILES] };
const CONDITION: Scope = Scope {
    contexts: CONTEXTS,
    functions: &[
        HASH_FILES,
        Function::new("always", 0, 0),
        Function::new("failure", 0, 0),
        Function::new("cancelled", 0, 0),
        Function::new("success", 0, 0),
    ],
};

/// For a list or a map, such as `env`, after it is evaluated. Linux gives a process half as much.
const EVALUATED: Budget = Budget::mebibytes(4);
/// In characters. An error may quote a long value.
const MAX_ERROR: usize = 2000;

pub(super) struct Evaluator<'a> {
    pub(super) contexts: Object,
    pub(super) files: &'a dyn Environment,
    /// False if the texts have no expressions, so that `${{` has no meaning.
    pub(super) expressions: bool,
    /// Path, line and column, for errors.
    pub(super) place: String,
}

impl Evaluator<'_> {
    /// The place of a step, for errors.
    pub(super) fn place(path: &str, step: &StepSpec) -> String {
        match step.at {
            (0, _) => path.to_owned(),
            (line, column) => format!("{path}:{line}:{column}"),
        }
    }

    fn complain(&self, field: &str, why: impl std::fmt::Display) -> String {
        let place = if self.place.is_empty() { String::new() } else { format!("{}: ", self.place) };
        cut_at(&format!("{place}{field}: {why}"), MAX_ERROR)
    }

    fn count(&self, field: &str, bytes: usize, budget: &mut Budget) -> Result<(), String> {
        budget.take(bytes).map_err(|over| self.complain(field, format!("the values take {over}")))
    }

    fn value(&self, field: &str, text: &str) -> Result<Value, String> {
        if !self.expressions || !text.contains("${{") {
            return Ok(Value::text(text));
        }
        let mut complaints = Complaints::default();
        let template = schema::read_text(text, At::START, TEXT, &mut complaints);
        if let Some(first) = complaints.sorted().first() {
            return Err(self.complain(field, &first.message));
        }
        template.resolve(&self.contexts, self.files).map_err(|(_, error)| self.complain(field, error))
    }

    pub(super) fn text(&self, field: &str, text: &str) -> Result<String, String> {
        Ok(self.value(field, text)?.as_text().to_string())
    }

    /// Evaluates what must be text: a map or a list would become the word `Object` or `Array`.
    pub(super) fn name(&self, field: &str, text: &str) -> Result<String, String> {
        match self.value(field, text)? {
            Value::Object(_) | Value::Array(_) => {
                Err(self.complain(field, "expected text, found a map or a list; write out its keys"))
            }
            other => Ok(other.as_text().to_string()),
        }
    }

    pub(super) fn texts(&self, field: &str, texts: &[String]) -> Result<Vec<String>, String> {
        let (mut found, mut budget) = (Vec::new(), EVALUATED);
        for text in texts {
            let text = self.text(field, text)?;
            self.count(field, size_of_texts([&text]), &mut budget)?;
            found.push(text);
        }
        Ok(found)
    }

    /// Evaluates names and values. An entry without a name is a map whose entries are inserted.
    pub(super) fn variables(&self, field: &str, variables: &Variables) -> Result<Variables, String> {
        let (mut found, mut budget) = (Variables::new(), EVALUATED);
        for (name, text) in variables {
            let entries = match name.as_str() {
                "" => self.inserted(field, text)?,
                _ => vec![(name.clone(), self.text(&format!("{field}.{name}"), text)?)],
            };
            self.count(field, size_of_variables(&entries), &mut budget)?;
            found.extend(entries);
        }
        Ok(found)
    }

    fn inserted(&self, field: &str, text: &str) -> Result<Variables, String> {
        match self.value(field, text)? {
            Value::Object(map) => {
                Ok(map.iter().map(|(name, value)| (name.to_owned(), value.as_text().to_string())).collect())
            }
            other if other.as_text().is_empty() => Ok(Variables::new()),
            _ => Err(self.complain(field, "expected a map of names and values")),
        }
    }

    /// An empty text is false.
    pub(super) fn boolean(&self, field: &str, text: &str) -> Result<bool, String> {
        match &*self.text(field, text)? {
            "true" => Ok(true),
            "false" | "" => Ok(false),
            other => Err(self.complain(field, format!("expected true or false, found {other:?}"))),
        }
    }

    /// Converts minutes to milliseconds. An empty text is 0, which means no limit.
    pub(super) fn minutes(&self, field: &str, text: &str) -> Result<u64, String> {
        let text = self.text(field, text)?;
        if text.is_empty() {
            return Ok(0);
        }
        let minutes = text.trim().parse::<f64>().ok().filter(|minutes| *minutes > 0.0 && minutes.is_finite());
        let bad = || self.complain(field, format!("expected a number of minutes above 0, found {text:?}"));
        Ok(((minutes.ok_or_else(bad)? * 60_000.0) as u64).max(1))
    }

    pub(super) fn condition(&self, text: &str, steps: graph::Steps) -> Result<bool, String> {
        let text = text.trim();
        if text.is_empty() || text.eq_ignore_ascii_case("success()") {
            return Ok(!steps.failed && !steps.is_interrupted());
        }
        let parsed = Expression::parse(text, &CONDITION).and_then(|expression| {
            if expression.asks_for_status() {
                return Ok(expression);
            }
            Expression::parse(&format!("success() && ({text})"), &CONDITION)
        });
        let expression = parsed.map_err(|error| self.complain("if", error))?;
        let condition = Condition { at: At::START, expression, written: text.to_owned() };
        graph::step_runs(&condition, steps, self.files, &self.contexts)
            .map_err(|error| self.complain("if", error.message))
    }

    /// For expressions that are evaluated before the job starts, when there is no workspace yet.
    pub(super) fn before_the_job(contexts: Object, expressions: bool, place: &str) -> Evaluator<'static> {
        Evaluator { contexts, files: &NoEnvironment, expressions, place: place.to_owned() }
    }
}

/// Converts variables to a context. Of duplicate names, the last value counts.
pub(super) fn to_object(variables: &[(String, String)]) -> Value {
    let last: HashMap<_, _> = variables.iter().map(|(name, value)| (name, value)).collect();
    let mut object = Object::default();
    for (name, _) in variables {
        if object.get(name).is_none() {
            object.insert(name, Value::text(last[name]));
        }
    }
    Value::Object(Arc::new(object))
}

/// Appends variables, and removes earlier ones of the same names.
pub(super) fn replace(variables: &mut Variables, new: Variables) {
    let mut names = HashSet::new();
    let mut new: Variables = new.into_iter().rev().filter(|(name, _)| names.insert(name.clone())).collect();
    new.reverse();
    variables.retain(|(name, _)| !names.contains(name));
    variables.extend(new);
}

/// Parses JSON. The error says what is wrong.
pub fn from_json(text: &str) -> Result<Value, String> {
    expression::from_json(text)
}
