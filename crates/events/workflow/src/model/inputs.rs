//! Reads the inputs and secrets that a workflow declares for `workflow_dispatch` and `workflow_call`. Rules:
//! actions/languageservices `workflow-parser/src/model/converter/workflow-dispatch.ts` and
//! `workflow-call.ts`.

use super::fields::{Dynamic, Located, boolean, entries, get, literal_list, literal_text};
use crate::diagnostic::{closest_match, excerpt};
use crate::diagnostic_list::Diagnostics;
use crate::template::{Content, Template};

#[derive(Debug, Clone, PartialEq)]
pub struct Input {
    pub name: Located<String>,
    pub kind: InputKind,
    pub required: bool,
    /// The value to use if the input is not provided.
    pub default: Option<Template>,
    pub description: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum InputKind {
    /// A string. This is the default type.
    Text,
    Boolean,
    Number,
    /// The name of an environment.
    Environment,
    /// One of these options.
    Choice(Vec<String>),
}

/// A secret that a called workflow declares.
#[derive(Debug, Clone, PartialEq)]
pub struct Secret {
    pub name: Located<String>,
    pub required: bool,
}

/// The values of an input's `type`.
const TYPES: [&str; 5] = ["string", "boolean", "number", "environment", "choice"];

/// Reads the inputs of `workflow_call` if `is_call`, and else those of `workflow_dispatch`.
pub(super) fn inputs(template: &Template, is_call: bool, diags: &mut Diagnostics) -> Vec<Input> {
    entries(template).map(|entry| input(entry.name(), entry.value, is_call, diags)).collect()
}

pub(super) fn secrets(template: &Template) -> Vec<Secret> {
    entries(template).map(|entry| Secret { name: entry.name(), required: required(entry.value) }).collect()
}

fn required(template: &Template) -> bool {
    let required = get(template, "required").and_then(boolean);
    required.is_some_and(|required| required.value == Dynamic::Literal(true))
}

fn input(name: Located<String>, template: &Template, is_call: bool, diags: &mut Diagnostics) -> Input {
    let kind = input_kind(template, diags);
    let default = match get(template, "default") {
        Some(default) if kind == InputKind::Boolean => boolean_default(default, is_call, diags),
        default => default.cloned(),
    };
    let description = get(template, "description").and_then(literal_text).map(|text| text.value);
    Input { name, kind, required: required(template), default, description }
}

fn input_kind(template: &Template, diags: &mut Diagnostics) -> InputKind {
    let options = get(template, "options").filter(|options| options.content != Content::Null);
    let written = get(template, "type").and_then(literal_text);
    let kind = written.as_ref().map_or("string", |kind| kind.value.as_str());
    if let Some(options) = options.filter(|_| kind != "choice") {
        diags.warn(options.at, "`options` is ignored, because the input's type is not choice");
    }
    let at = written.as_ref().map_or(template.at, |kind| kind.at);
    match kind {
        "string" => InputKind::Text,
        "boolean" => InputKind::Boolean,
        "number" => InputKind::Number,
        "environment" => InputKind::Environment,
        "choice" => {
            let options =
                Vec::from_iter(options.into_iter().flat_map(literal_list).map(|option| option.value));
            if options.is_empty() {
                diags.warn(at, "this choice has no `options`, so the input takes any text");
                return InputKind::Text;
            }
            InputKind::Choice(options)
        }
        unknown => {
            let hint = closest_match(TYPES, unknown).map(|near| format!(". Did you mean {near:?}?"));
            let shown = excerpt(unknown);
            diags.warn(
                at,
                format!(
                    "there is no type `{shown}`, so the input takes any text{}",
                    hint.unwrap_or_default()
                ),
            );
            InputKind::Text
        }
    }
}

/// Reads the default of a boolean input. For a dispatch, GitHub reads it as text, so `'true'` is as good as
/// `true`.
fn boolean_default(default: &Template, is_call: bool, diags: &mut Diagnostics) -> Option<Template> {
    let found = match &default.content {
        Content::Number(_) => "NumberToken",
        Content::Text(_) => "StringToken",
        _ => return Some(default.clone()),
    };
    if is_call {
        let message = "encountered while reading 'input default'. The type 'BooleanToken' was expected.";
        diags.invalid(default.at, format!("Unexpected type '{found}' {message}"));
        return None;
    }
    let text = default.text()?.to_ascii_lowercase();
    if !matches!(text.as_str(), "true" | "false" | "") {
        diags.warn(default.at, "this default is neither true nor false, so it counts as false");
    }
    Some(Template { at: default.at, content: Content::Boolean(text == "true") })
}
