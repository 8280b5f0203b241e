//! Converts between the nested tables of the settings file and a flat list of settings.

use std::collections::BTreeSet;

use serde_json::Value;

use super::catalog::KINDS;
use super::key::dotted;
use super::{Entries, Field, Key, Shape, Topic, Values};
use crate::problem::Problem;

/// Secrets and settings have a document each, so that the settings can be committed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Content {
    Settings,
    Secrets,
}

pub fn to_document(entries: Entries) -> Values {
    let mut document = Value::Object(Values::new());
    for (key, mut values) in entries {
        if values.is_empty() && !key.kind().is_named() {
            continue;
        }
        // Owners come first, so this replaces nothing.
        let place = key.path().iter().fold(&mut document, |table, part| &mut table[part]);
        *place = match key.kind().topic {
            Topic::Variable => values.remove("value").unwrap_or_default(),
            Topic::Config => values.remove("value").unwrap_or(Value::Object(values)),
            _ => Value::Object(values),
        };
    }
    if let Value::Object(tables) = document { tables } else { Values::new() }
}

/// Checks keys and types. No error quotes a value.
pub(super) fn parse(document: &Values, content: Content) -> Result<Entries, Problem> {
    let mut entries = Entries::new();
    parse_table(document, &[], content, &mut entries)?;
    Ok(entries)
}

fn parse_table(
    table: &Values,
    path: &[String],
    content: Content,
    entries: &mut Entries,
) -> Result<(), Problem> {
    let key = Key::from_path(path);
    let tables = BTreeSet::from_iter(
        KINDS.iter().filter_map(|kind| kind.part_after(path)).filter(|part| !part.is_empty()),
    );
    let mut values = Values::new();
    for (name, value) in table {
        let inner = [path, std::slice::from_ref(name)].concat();
        if let Some(field) = key.as_ref().and_then(|key| key.kind().field(name)) {
            check(field, value, content).map_err(|why| Problem::invalid(&dotted(&inner), why))?;
            values.insert(name.clone(), value.clone());
        } else if !tables.contains(name.as_str()) && !tables.contains("*") {
            let fields =
                key.iter().flat_map(|key| key.kind().fields()).filter(|field| belongs(field, content));
            let known = Vec::from_iter(fields.map(|field| field.name).chain(tables));
            return Err(Problem::invalid(
                &dotted(&inner),
                format!("unknown key; expected one of {}", known.join(", ")),
            ));
        } else if let Some(variable) =
            Key::from_path(&inner).filter(|key| key.kind().topic == Topic::Variable)
        {
            let checked = variable.kind().fields().try_for_each(|field| check(field, value, content));
            checked.map_err(|why| Problem::invalid(&dotted(&inner), why))?;
            entries.insert(variable, Values::from_iter([("value".to_owned(), value.clone())]));
        } else if let Some(setting) =
            Key::from_path(&inner).filter(|key| key.kind().topic == Topic::Config && !value.is_object())
        {
            // Only the node knows the types of its settings.
            let field = if content == Content::Secrets { "secret" } else { "value" };
            if content == Content::Secrets && !value.is_string() {
                return Err(Problem::invalid(&dotted(&inner), "expected text"));
            }
            entries.insert(setting, Values::from_iter([(field.to_owned(), value.clone())]));
        } else if let Value::Object(table) = value {
            parse_table(table, &inner, content, entries)?;
        } else {
            let place = dotted(&inner);
            return Err(Problem::invalid(&place, format!("expected a table, which begins with [{place}]")));
        }
    }
    entries.extend(key.map(|key| (key, values)));
    Ok(())
}

fn belongs(field: &Field, content: Content) -> bool {
    (field.shape == Shape::Secret) == (content == Content::Secrets)
}

fn check(field: &Field, value: &Value, content: Content) -> Result<(), String> {
    match (belongs(field, content), content) {
        (false, Content::Settings) => Err("move this secret to the file of secrets (--secrets)".to_owned()),
        (false, Content::Secrets) => Err("move this to the settings, because it is not a secret".to_owned()),
        _ if field.shape.accepts(value) || field.is_optional && value.is_null() => Ok(()),
        _ => Err(format!("expected {}", field.shape.expectation())),
    }
}
