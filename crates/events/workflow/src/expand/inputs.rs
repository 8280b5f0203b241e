//! Validates the inputs passed to a workflow and converts their types. Rules: GitHub, "Providing inputs".

use domain::{Event, EventKind, limits};

use super::error::{InputError, InputTypeError};
use crate::contexts::payload;
use crate::diagnostic::{Diagnostic, closest_match, excerpt};
use crate::dialect::Dialect;
use crate::expression::{NoEnvironment, Object, Value, to_json};
use crate::model::{Input, InputKind, Trigger, Workflow};
use crate::read;
use crate::template::Template;

/// GitHub's limit on the total size of a workflow's inputs.
const MAX_BYTES: usize = 65_535;

/// Validates and returns the inputs of a `workflow_dispatch` event. Returns null for other events. The error
/// names the invalid input and the expected value.
pub(super) fn dispatch_inputs(workflow: &Workflow, event: &Event) -> Result<Value, InputError> {
    if event.kind != EventKind::WorkflowDispatch {
        return Ok(Value::Null);
    }
    let provided = match payload(event) {
        Value::Object(payload) => payload.get("inputs").cloned().unwrap_or(Value::Null),
        _ => Value::Null,
    };
    let provided = match provided {
        Value::Object(provided) => provided,
        _ => Default::default(),
    };
    let declared = workflow.on.iter().find(|trigger| trigger.event.value == "workflow_dispatch");
    let declared = declared.map(|trigger| trigger.inputs.as_slice()).unwrap_or_default();
    validate_inputs(declared, &provided, &Object::default())
}

/// Fills in `github.event.inputs` of a `workflow_dispatch` event as GitHub does: every declared input appears
/// as a string, with its default if it was not provided. Other events are returned unchanged. So are events
/// with invalid inputs, because [`super::expand`] reports that error.
#[must_use]
pub fn fill_dispatch_inputs(event: Event, workflow: &[u8]) -> Event {
    let filled = || {
        let workflow = read(workflow).0?;
        let Value::Object(inputs) = dispatch_inputs(&workflow, &event).ok()? else { return None };
        let texts = inputs.iter().map(|(name, value)| (name.to_owned(), Value::text(&*value.as_text())));
        let Value::Object(payload) = payload(&event) else { return None };
        // `Value::object` keeps the first value of a duplicate name, so this replaces the old `inputs`.
        let others = payload.iter().map(|(name, value)| (name.to_owned(), value.clone()));
        let filled = [("inputs".to_owned(), Value::object(texts))].into_iter().chain(others);
        to_json(&Value::object(filled), limits::MAX_PAYLOAD_BYTES)
    };
    match filled() {
        Some(payload) => Event { payload, ..event },
        None => event,
    }
}

/// Returns why a workflow refuses a `workflow_dispatch` event or its inputs. None if it has other faults, which
/// [`super::expand`] reports.
#[must_use]
pub fn dispatch_input_error(event: &Event, workflow: &[u8]) -> Option<InputError> {
    // The dialects declare inputs alike, and this one also accepts GitHub's files.
    let (workflow, diagnostics) = Dialect::Forgejo.read(workflow);
    let workflow = workflow.filter(|_| diagnostics.is_empty())?;
    match workflow.on.iter().any(|on| on.event.value == "workflow_dispatch") {
        true => dispatch_inputs(&workflow, event).err(),
        false => Some(InputError::NotDispatchable),
    }
}

pub(super) fn call_inputs(
    trigger: &Trigger,
    with: Option<&Template>,
    contexts: &Object,
) -> Result<Value, Diagnostic> {
    let at = with.map_or(trigger.event.at, |with| with.at);
    let provided = match with {
        None => Value::Null,
        Some(with) => {
            with.resolve(contexts, &NoEnvironment).map_err(|(at, error)| at.invalid(error.to_string()))?
        }
    };
    let provided = match provided {
        Value::Object(provided) => provided,
        _ => Default::default(),
    };
    validate_inputs(&trigger.inputs, &provided, contexts).map_err(|error| at.invalid(error.to_string()))
}

fn validate_inputs(declared: &[Input], provided: &Object, contexts: &Object) -> Result<Value, InputError> {
    let names: Vec<_> = declared.iter().map(|input| input.name.value.as_str()).collect();
    for (name, _) in provided.iter() {
        if !names.iter().any(|known| known.eq_ignore_ascii_case(name)) {
            return Err(InputError::Unknown {
                name: excerpt(name),
                closest: closest_match(names.iter().copied(), name).map(str::to_owned),
                declared: names.into_iter().map(str::to_owned).collect(),
            });
        }
    }
    let mut validated = Object::default();
    let mut bytes = 0;
    for input in declared {
        let name = input.name.value.as_str();
        let value = match (provided.get(name), &input.default) {
            (Some(value), _) => Some(value.clone()),
            (None, Some(default)) => {
                Some(default.resolve(contexts, &NoEnvironment).map_err(|(_, error)| InputError::Default {
                    name: name.to_owned(),
                    error: error.into(),
                })?)
            }
            (None, None) if input.required => {
                return Err(InputError::Missing { name: name.to_owned() });
            }
            (None, None) => None,
        };
        let value = convert_to_type(&input.kind, value)
            .map_err(|error| InputError::WrongType { name: name.to_owned(), error })?;
        bytes += name.len() + value.as_text().len();
        if bytes > MAX_BYTES {
            return Err(InputError::TooLarge { limit: MAX_BYTES });
        }
        validated.insert(name, value);
    }
    Ok(Value::Object(validated.into()))
}

/// Converts a value to the input's type. A missing value becomes the type's empty value.
fn convert_to_type(kind: &InputKind, value: Option<Value>) -> Result<Value, InputTypeError> {
    let text = value.as_ref().map(|value| value.as_text().to_string());
    let shown = || excerpt(text.as_deref().unwrap_or_default());
    match (kind, &value) {
        (_, Some(Value::Array(_) | Value::Object(_))) => Err(InputTypeError::NotSingle),
        (InputKind::Boolean, None) => Ok(Value::Boolean(false)),
        (InputKind::Boolean, Some(_)) => match text.as_deref() {
            Some("true") => Ok(Value::Boolean(true)),
            Some("false" | "") => Ok(Value::Boolean(false)),
            _ => Err(InputTypeError::NotBoolean { found: shown() }),
        },
        (InputKind::Number, None) => Ok(Value::Number(0.0)),
        (InputKind::Number, Some(value)) => match value.as_number() {
            number if number.is_finite() => Ok(Value::Number(number)),
            _ => Err(InputTypeError::NotNumber { found: shown() }),
        },
        (InputKind::Choice(options), None) => Ok(Value::text(options.first().map_or("", String::as_str))),
        (InputKind::Choice(options), Some(_)) => match text.as_ref().filter(|text| options.contains(text)) {
            Some(text) => Ok(Value::text(text)),
            None => Err(InputTypeError::UnknownOption { found: shown(), options: options.clone() }),
        },
        (InputKind::Text | InputKind::Environment, _) => Ok(Value::text(text.unwrap_or_default())),
    }
}
