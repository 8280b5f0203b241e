//! Evaluates single values of a workflow file.

use std::sync::Arc;

use super::error::TextError;
use crate::compile::MAX_TIMEOUT_MINUTES;
use crate::diagnostic::Diagnostic;
use crate::diagnostic_list::Diagnostics;
use crate::expression::{NoEnvironment, Object, Value, Visit};
use crate::model::{Deployment, Dynamic, Located, Steps, deployment};
use crate::schema;

pub(super) fn evaluate_text(
    found: &Located<Dynamic<String>>,
    contexts: &Object,
) -> Result<String, Diagnostic> {
    match evaluate_dynamic(found, contexts)? {
        Value::Array(_) => Err(found.at.invalid("the expression gives a list, expected a string")),
        Value::Object(_) => Err(found.at.invalid("the expression gives a map, expected a string")),
        value => Ok(value.as_text().to_string()),
    }
}

/// Returns the scheduling hint for a job's image, if the image's name can be evaluated before the job starts.
/// Ignores evaluation errors, because the node that runs the job reports them.
pub(super) fn evaluate_image_hint(work: &Steps, contexts: &Object) -> Option<Arc<str>> {
    let found = work.container.as_ref()?.image.as_ref()?;
    let mut is_known = true;
    if let Dynamic::Computed(expression) = &found.value {
        expression.visit(&mut |seen| {
            is_known &= !matches!(seen, Visit::Context(name) if contexts.get(name).is_none());
        });
    }
    crate::image_hint(&evaluate_text(found, contexts).ok().filter(|_| is_known)?)
}

/// The environment that a job deploys to.
#[derive(Default)]
pub(super) struct EvaluatedEnvironment {
    pub(super) name: Option<String>,
    /// The `url`, if an expression computed it together with the name.
    pub(super) url: Option<String>,
    pub(super) skips_deployment: bool,
    pub(super) is_empty_by_accident: bool,
}

pub(super) fn evaluate_environment(
    work: &Steps,
    contexts: &Object,
) -> Result<EvaluatedEnvironment, Diagnostic> {
    let Some(found) = &work.environment else { return Ok(EvaluatedEnvironment::default()) };
    let computed = match &found.whole {
        Some(whole) => deployment(&schema::evaluate(whole, &schema::ENVIRONMENT, contexts)?),
        None => None,
    };
    let name = evaluate_text(&computed.as_ref().unwrap_or(found).name, contexts)?;
    let skips_deployment = match &computed.as_ref().unwrap_or(found).deployment {
        Some(deploys) => !evaluate_bool(deploys, contexts)?,
        None => false,
    };
    let url = computed.and_then(|computed| computed.url?.value.literal().cloned());

    let name = Some(name).filter(|name| !name.trim().is_empty());
    let is_empty_by_accident = name.is_none() && !may_mean_no_environment(found);
    Ok(EvaluatedEnvironment { name, is_empty_by_accident, url, skips_deployment })
}

/// Returns whether the workflow itself writes the empty name, as in `${{ inputs.live && 'production' || '' }}`.
fn may_mean_no_environment(environment: &Deployment) -> bool {
    let Dynamic::Computed(expression) = &environment.name.value else { return environment.whole.is_none() };
    let text = expression.text().replace(char::is_whitespace, "");
    ["||''", "&&''", "||null", "&&null", ",'')", ",null)"].iter().any(|empty| text.contains(empty))
}

pub(super) fn evaluate_bool(found: &Located<Dynamic<bool>>, contexts: &Object) -> Result<bool, Diagnostic> {
    Ok(match &found.value {
        Dynamic::Literal(value) => *value,
        Dynamic::Computed(expression) => {
            let found = Located { at: found.at, value: Dynamic::Computed(expression.clone()) };
            evaluate_dynamic(&found, contexts)?.is_truthy()
        }
    })
}

pub(super) fn evaluate_minutes(found: &Located<Dynamic<f64>>, contexts: &Object) -> Result<f64, Diagnostic> {
    let value = match &found.value {
        Dynamic::Literal(value) => *value,
        Dynamic::Computed(expression) => {
            let text = Located { at: found.at, value: Dynamic::Computed(expression.clone()) };
            evaluate_dynamic(&text, contexts)?.as_number()
        }
    };
    if value > 0.0 {
        return Ok(value.min(MAX_TIMEOUT_MINUTES));
    }
    Err(found.at.invalid(format!("timeout-minutes is {value}, expected a number above 0")))
}

/// Evaluates a string that may be an expression. Status functions and `hashFiles` are not available.
fn evaluate_dynamic(found: &Located<Dynamic<String>>, contexts: &Object) -> Result<Value, Diagnostic> {
    match &found.value {
        Dynamic::Literal(text) => Ok(Value::text(text)),
        Dynamic::Computed(expression) => {
            let options = crate::expression::Options::default();
            crate::expression::evaluate(expression, contexts, &NoEnvironment, options)
                .map_err(|error| found.at.invalid(error.to_string()))
        }
    }
}

/// Evaluates a secret that is passed to a called workflow. `contexts` are the caller's.
pub fn evaluate_secret(text: &str, contexts: &Object) -> Result<Value, TextError> {
    evaluate_in_scope(text, schema::JOB_SECRETS, contexts)
}

/// Evaluates an output of a called workflow. `contexts` must include the `jobs` context.
pub fn evaluate_output(text: &str, contexts: &Object) -> Result<Value, TextError> {
    evaluate_in_scope(text, schema::WORKFLOW_OUTPUT, contexts)
}

fn evaluate_in_scope(
    text: &str,
    scope: crate::expression::Scope,
    contexts: &Object,
) -> Result<Value, TextError> {
    let mut diags = Diagnostics::default();
    let template = schema::read_text(text, crate::diagnostic::Position::START, scope, &mut diags);
    if let Some(first) = diags.into_errors().into_iter().next() {
        return Err(TextError::Invalid(first));
    }
    template.resolve(contexts, &NoEnvironment).map_err(|(_, error)| TextError::Evaluation(error))
}
