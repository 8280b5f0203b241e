//! Evaluates a step's expressions. Errors name the field and the step's position in the file.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use domain::{ComputedValue, StepSpec, Variables};

use super::error::{FieldError, FieldProblem};
use crate::budget::{Budget, size_of_texts, size_of_variables};
use crate::diagnostic::Position;
use crate::diagnostic_list::Diagnostics;
use crate::expression::{Environment, Expression, Function, NoEnvironment, Object, Scope, Value};
use crate::graph;
use crate::model::Condition;
use crate::schema;
use crate::template::{Content, Template};

const CONTEXTS: &[&str] =
    &["github", "inputs", "vars", "needs", "strategy", "matrix", "secrets", "steps", "job", "runner", "env"];
const HASH_FILES: Function = Function::new("hashFiles", 1, 255);
/// The widest scope for any string in a step or job. The stricter per-field scopes were already enforced when
/// the file was parsed.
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

/// Limits an evaluated list or map, such as `env`. This is twice Linux's limit for a process's environment.
const COLLECTION_BUDGET: Budget = Budget::mebibytes(4);

pub(super) struct Evaluator<'a> {
    pub(super) contexts: Object,
    pub(super) files: &'a dyn Environment,
    /// False if the job does not use expressions. `${{` is then plain text.
    pub(super) expressions: bool,
    /// The prefix for error messages: the file's path, with line and column if known.
    pub(super) place: String,
}

impl Evaluator<'_> {
    /// Formats a step's position as `PATH:LINE:COLUMN`, for error messages.
    pub(super) fn place(path: &str, step: &StepSpec) -> String {
        match step.at {
            (0, _) => path.to_owned(),
            (line, column) => format!("{path}:{line}:{column}"),
        }
    }

    fn field_error(&self, field: &str, problem: FieldProblem) -> FieldError {
        FieldError { place: self.place.clone(), field: field.to_owned(), problem: problem.into() }
    }

    fn count(&self, field: &str, bytes: usize, budget: &mut Budget) -> Result<(), FieldError> {
        budget.take(bytes).map_err(|over| self.field_error(field, FieldProblem::TooLarge(over)))
    }

    pub(super) fn value(&self, field: &str, text: &str) -> Result<Value, FieldError> {
        if !self.expressions || !text.contains("${{") {
            return Ok(Value::text(text));
        }
        self.resolve(field, |diags| schema::read_text(text, Position::START, TEXT, diags))
    }

    fn resolve(
        &self,
        field: &str,
        read: impl FnOnce(&mut Diagnostics) -> Template,
    ) -> Result<Value, FieldError> {
        let mut diags = Diagnostics::default();
        let template = read(&mut diags);
        if let Some(first) = diags.into_errors().into_iter().next() {
            return Err(self.field_error(field, FieldProblem::Invalid(first)));
        }
        template
            .resolve(&self.contexts, self.files)
            .map_err(|(_, error)| self.field_error(field, FieldProblem::Expression(error)))
    }

    pub(super) fn text(&self, field: &str, text: &str) -> Result<String, FieldError> {
        Ok(self.value(field, text)?.as_text().to_string())
    }

    /// Evaluates a list of strings. An item that yields a list is replaced by that list's items.
    pub(super) fn texts(&self, field: &str, texts: &[String]) -> Result<Vec<String>, FieldError> {
        let mut found = Vec::new();
        let mut budget = COLLECTION_BUDGET;
        for text in texts {
            let items = match self.value(field, text)? {
                Value::Array(list) => list.items.iter().map(|item| item.as_text().to_string()).collect(),
                other => vec![other.as_text().to_string()],
            };
            self.count(field, size_of_texts(&items), &mut budget)?;
            found.extend(items);
        }
        Ok(found)
    }

    /// Evaluates a value of any form.
    pub(super) fn computed(&self, field: &str, value: &ComputedValue) -> Result<Value, FieldError> {
        self.resolve(field, |diags| to_template(value, diags))
    }

    /// Checks an evaluated value against the schema of workflow files.
    pub(super) fn check(
        &self,
        field: &str,
        value: &Value,
        definition: &'static schema::Definition,
    ) -> Result<Template, FieldError> {
        schema::read_value(value, definition, Position::START, "")
            .map_err(|found| self.field_error(field, FieldProblem::Invalid(found)))
    }

    /// Evaluates name-value pairs. An entry with an empty name must yield a map, whose entries are inserted
    /// instead.
    pub(super) fn variables(&self, field: &str, variables: &Variables) -> Result<Variables, FieldError> {
        let mut found = Variables::new();
        let mut budget = COLLECTION_BUDGET;
        for (name, text) in variables {
            let entries = match name.as_str() {
                "" => self.inserted_entries(field, text)?,
                _ => vec![(name.clone(), self.text(&format!("{field}.{name}"), text)?)],
            };
            self.count(field, size_of_variables(&entries), &mut budget)?;
            found.extend(entries);
        }
        Ok(found)
    }

    fn inserted_entries(&self, field: &str, text: &str) -> Result<Variables, FieldError> {
        match self.value(field, text)? {
            Value::Object(map) => {
                Ok(map.iter().map(|(name, value)| (name.to_owned(), value.as_text().to_string())).collect())
            }
            other if other.as_text().is_empty() => Ok(Variables::new()),
            _ => Err(self.field_error(field, FieldProblem::NotMap)),
        }
    }

    /// Evaluates a boolean field. An empty string counts as false.
    pub(super) fn boolean(&self, field: &str, text: &str) -> Result<bool, FieldError> {
        match &*self.text(field, text)? {
            "true" => Ok(true),
            "false" | "" => Ok(false),
            other => Err(self.field_error(field, FieldProblem::NotBoolean { found: other.to_owned() })),
        }
    }

    /// Evaluates a timeout in minutes and returns it in milliseconds. An empty string gives 0, which means no
    /// limit.
    pub(super) fn minutes(&self, field: &str, text: &str) -> Result<u64, FieldError> {
        let text = self.text(field, text)?;
        if text.is_empty() {
            return Ok(0);
        }
        let minutes = text.trim().parse::<f64>().ok().filter(|minutes| *minutes > 0.0 && minutes.is_finite());
        let bad = || self.field_error(field, FieldProblem::NotMinutes { found: text });
        Ok(((minutes.ok_or_else(bad)? * 60_000.0) as u64).max(1))
    }

    pub(super) fn condition(&self, text: &str, steps: graph::StepStatus) -> Result<bool, FieldError> {
        let text = text.trim();
        if text.is_empty() || text.eq_ignore_ascii_case("success()") {
            return Ok(!steps.failed && !steps.is_interrupted());
        }
        let parsed = Expression::parse(text, &CONDITION).and_then(|expression| {
            if expression.has_status_function() {
                return Ok(expression);
            }
            Expression::parse(&format!("success() && ({text})"), &CONDITION)
        });
        let expression = parsed.map_err(|error| self.field_error("if", FieldProblem::Expression(error)))?;
        let condition = Condition { at: Position::START, expression, written: text.to_owned() };
        graph::step_runs(&condition, steps, self.files, &self.contexts)
            .map_err(|found| self.field_error("if", FieldProblem::Invalid(found)))
    }

    /// For expressions that are evaluated before the job starts, when there is no workspace yet.
    pub(super) fn without_workspace(contexts: Object, expressions: bool, place: &str) -> Evaluator<'static> {
        Evaluator { contexts, files: &NoEnvironment, expressions, place: place.to_owned() }
    }
}

fn to_template(value: &ComputedValue, diags: &mut Diagnostics) -> Template {
    let at = Position::START;
    let content = match value {
        ComputedValue::Text(text) => return schema::read_text(text, at, TEXT, diags),
        ComputedValue::List(items) => {
            Content::List(items.iter().map(|item| to_template(item, diags)).collect())
        }
        ComputedValue::Map(entries) => {
            let entry = |(key, value): &(String, ComputedValue)| match key.as_str() {
                "" => (Template { at, content: Content::Insert }, to_template(value, diags)),
                key => (schema::read_text(key, at, TEXT, diags), to_template(value, diags)),
            };
            Content::Map(entries.iter().map(entry).collect())
        }
    };
    Template { at, content }
}

/// Converts variables to a context object. If a name appears twice, the last value wins.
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
pub(super) fn override_variables(variables: &mut Variables, new: Variables) {
    let mut names = HashSet::new();
    let mut new: Variables = new.into_iter().rev().filter(|(name, _)| names.insert(name.clone())).collect();
    new.reverse();
    variables.retain(|(name, _)| !names.contains(name));
    variables.extend(new);
}
