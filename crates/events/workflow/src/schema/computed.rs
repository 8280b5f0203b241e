//! Maps and lists that expressions compute. As on GitHub, such a value is evaluated first, then checked against
//! the schema, and then read like one that the file writes out.

use super::{Definition, Mapping, ValueType};
use crate::diagnostic::{Diagnostic, Position, closest_match, excerpt};
use crate::expression::{NoEnvironment, Object, Value};
use crate::template::{Content, Template};

/// Returns true if an expression stands for a key, or where only a list or a map can be. Maps of strings such
/// as `env` do not count, because their stored form has room for both. `template` must have been read with
/// `definition`.
pub(crate) fn has_computed_parts(template: &Template, definition: &'static Definition) -> bool {
    let map = definition.mapping();
    if map.is_some_and(|map| map.others.is_some_and(|(_, value)| value.mapping().is_none())) {
        return false;
    }
    match &template.content {
        Content::Expression(_) => !definition.takes_scalars(),
        Content::Map(entries) => entries.iter().any(|(key, value)| match &key.content {
            Content::Text(name) => {
                map.and_then(|map| map.value_of(name)).is_some_and(|next| has_computed_parts(value, next))
            }
            _ => true,
        }),
        _ => false,
    }
}

/// Evaluates a template and checks the result. The template that it returns has no expressions.
pub(crate) fn evaluate(
    template: &Template,
    definition: &'static Definition,
    contexts: &Object,
) -> Result<Template, Diagnostic> {
    let value =
        template.resolve(contexts, &NoEnvironment).map_err(|(at, error)| at.invalid(error.to_string()))?;
    read_value(&value, definition, template.at, "")
}

/// Checks an evaluated value, and turns it into a template. Its strings stay plain text, even with `${{` in
/// them. Errors name keys but quote no value, which may be a secret. `path` has the keys that lead here.
pub(crate) fn read_value(
    value: &Value,
    definition: &'static Definition,
    at: Position,
    path: &str,
) -> Result<Template, Diagnostic> {
    let mismatch = |found: &str| {
        let place = if path.is_empty() { String::new() } else { format!(" for {}", excerpt(path)) };
        at.invalid(format!("the expression gives {found}{place}, expected {}", expected(definition)))
    };
    let content = match value {
        Value::Array(array) => {
            let item = definition.item().ok_or_else(|| mismatch("a list"))?;
            Content::List(
                array.items.iter().map(|one| read_value(one, item, at, path)).collect::<Result<_, _>>()?,
            )
        }
        Value::Object(object) => {
            read_map(object, definition.mapping().ok_or_else(|| mismatch("a map"))?, at, path)?
        }
        scalar => read_scalar(&scalar.as_text(), definition).ok_or_else(|| mismatch("another value"))?,
    };
    Ok(Template { at, content })
}

fn read_map(object: &Object, map: &Mapping, at: Position, path: &str) -> Result<Content, Diagnostic> {
    let below = |name: &str| if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") };
    let mut entries = Vec::new();
    for (name, value) in object.iter() {
        let Some(definition) = map.value_of(name) else {
            let known = Vec::from_iter(map.properties.iter().map(|property| property.name));
            let hint =
                closest_match(known.iter().copied(), name).map(|near| format!(" Did you mean {near:?}?"));
            return Err(at.invalid(format!(
                "the expression gives the unknown key {:?}.{} Allowed: {}",
                excerpt(&below(name)),
                hint.unwrap_or_default(),
                known.join(", ")
            )));
        };
        let key = Template { at, content: Content::Text(name.to_owned()) };
        entries.push((key, read_value(value, definition, at, &below(name))?));
    }
    match map.properties.iter().find(|property| property.required && object.get(property.name).is_none()) {
        Some(missing) => {
            Err(at.invalid(format!("the expression gives a map without {:?}", below(missing.name))))
        }
        None => Ok(Content::Map(entries)),
    }
}

fn read_scalar(text: &str, definition: &Definition) -> Option<Content> {
    let read = definition.accepted.iter().find_map(|form| match form {
        ValueType::Text | ValueType::NonEmpty => Some(Content::Text(text.to_owned())),
        ValueType::Words(words) if words.contains(&text) => Some(Content::Text(text.to_owned())),
        ValueType::Boolean => text.parse().ok().map(Content::Boolean),
        _ => None,
    });
    // An empty value leaves the key unset, because a matrix may have it for only some of its jobs.
    read.or_else(|| text.is_empty().then(|| Content::Map(Vec::new())))
}

fn expected(definition: &Definition) -> String {
    let names = definition.accepted.iter().filter_map(|form| match form {
        ValueType::Text | ValueType::NonEmpty => Some("a string".to_owned()),
        ValueType::Boolean => Some("true or false".to_owned()),
        ValueType::Words(words) => Some(words.join(" or ")),
        ValueType::List(_) => Some("a list".to_owned()),
        ValueType::Map(_) => Some("a map".to_owned()),
        _ => None,
    });
    Vec::from_iter(names).join(" or ")
}

impl Definition {
    fn mapping(&self) -> Option<&'static Mapping> {
        self.accepted.iter().find_map(|form| if let ValueType::Map(map) = form { Some(*map) } else { None })
    }

    fn item(&self) -> Option<&'static Self> {
        self.accepted
            .iter()
            .find_map(|form| if let ValueType::List(item) = form { Some(*item) } else { None })
    }

    fn takes_scalars(&self) -> bool {
        self.accepted.iter().any(|form| !matches!(form, ValueType::Map(_) | ValueType::List(_)))
    }
}

impl Mapping {
    fn value_of(&self, key: &str) -> Option<&'static Definition> {
        self.property(key).map(|property| property.definition).or(self.others.map(|(_, value)| value))
    }
}
