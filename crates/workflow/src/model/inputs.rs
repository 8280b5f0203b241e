//! Reads the inputs and secrets that a workflow declares for `workflow_dispatch` and `workflow_call`. Rules:
//! actions/languageservices `workflow-parser/src/model/converter/workflow-dispatch.ts` and
//! `workflow-call.ts`.

use super::fields::{Dynamic, Located, boolean, entries, get, literal_list, literal_text};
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

pub(super) fn inputs(template: &Template, diags: &mut Diagnostics) -> Vec<Input> {
    entries(template).map(|entry| input(entry.name(), entry.value, diags)).collect()
}

pub(super) fn secrets(template: &Template) -> Vec<Secret> {
    entries(template).map(|entry| Secret { name: entry.name(), required: required(entry.value) }).collect()
}

fn required(template: &Template) -> bool {
    let required = get(template, "required").and_then(boolean);
    required.is_some_and(|required| required.value == Dynamic::Literal(true))
}

fn input(name: Located<String>, template: &Template, diags: &mut Diagnostics) -> Input {
    let options = get(template, "options")
        .map(|options| literal_list(options).into_iter().map(|option| option.value).collect::<Vec<_>>());
    let kind = match (get(template, "type").and_then(literal_text).map(|kind| kind.value).as_deref(), options)
    {
        (Some("choice"), options) => {
            let options = options.unwrap_or_default();
            if options.is_empty() {
                diags.invalid(template.at, "Missing 'options' for choice input");
            }
            InputKind::Choice(options)
        }
        (kind, options) => {
            if options.is_some() {
                diags.invalid(template.at, "Input type is not 'choice', but 'options' is defined");
            }
            match kind {
                Some("boolean") => InputKind::Boolean,
                Some("number") => InputKind::Number,
                Some("environment") => InputKind::Environment,
                _ => InputKind::Text,
            }
        }
    };
    let default = get(template, "default").cloned();
    if let Some(default) = &default {
        check_default(&kind, default, diags);
    }
    let description = get(template, "description").and_then(literal_text).map(|text| text.value);
    Input { name, kind, required: required(template), default, description }
}

fn check_default(kind: &InputKind, default: &Template, diags: &mut Diagnostics) {
    let expected = match kind {
        InputKind::Boolean => "BooleanToken",
        InputKind::Number => return,
        _ => "StringToken",
    };
    let found = match &default.content {
        Content::Boolean(_) => "BooleanToken",
        Content::Number(_) => "NumberToken",
        Content::Text(_) => "StringToken",
        _ => return,
    };
    if found != expected {
        let message = "encountered while reading 'input default'. The type";
        diags.invalid(default.at, format!("Unexpected type '{found}' {message} '{expected}' was expected."));
    }
}
