//! Helpers that read maps, strings, booleans and numbers from the YAML under `x-troupe`.

use std::collections::HashMap;
use std::fmt::Display;
use std::str::FromStr;

use crate::diagnostic::{Position, closest_match, excerpt};
use crate::diagnostic_list::Diagnostics;
use crate::yaml::{Key, Node, Value};

/// The unread entries of a YAML map. Take the known keys, then call [`Self::refuse_remaining`] to report the
/// rest.
pub(super) struct Fields<'a> {
    entries: Vec<(&'a Key, &'a Node)>,
    key_path: &'static str,
}

impl<'a> Fields<'a> {
    /// Reports an error and returns None if the node is not a map. Also reports duplicate keys.
    pub(super) fn from_node(node: &'a Node, key_path: &'static str, diags: &mut Diagnostics) -> Option<Self> {
        let Value::Map(entries) = &node.value else {
            diags.unsupported(node.at, format!("{key_path} is {}, expected a map", node.kind()));
            return None;
        };
        let mut seen = HashMap::new();
        let mut kept = Vec::new();
        for (key, value) in entries {
            match seen.insert(key.text.as_str(), key.at.line) {
                None => kept.push((key, value)),
                Some(first) => {
                    let text = excerpt(&key.text);
                    diags.unsupported(key.at, format!("duplicate key {text:?}, first used in line {first}"));
                }
            }
        }
        Some(Self { entries: kept, key_path })
    }

    pub(super) fn take(&mut self, name: &str) -> Option<&'a Node> {
        let at = self.entries.iter().position(|(key, _)| key.text == name)?;
        Some(self.entries.remove(at).1)
    }

    /// Returns all entries. Use this for maps with user-defined keys.
    pub(super) fn into_entries(self) -> Vec<(&'a Key, &'a Node)> {
        self.entries
    }

    /// Reports every key that was not taken as unsupported.
    pub(super) fn refuse_remaining(self, allowed: &[&str], diags: &mut Diagnostics) {
        for (key, _) in self.entries {
            report_unsupported_key(&key.text, key.at, self.key_path, allowed, diags);
        }
    }
}

/// Reports an unsupported key, with a spelling suggestion and the list of allowed keys.
pub(super) fn report_unsupported_key(
    key: &str,
    at: Position,
    key_path: &str,
    allowed: &[&str],
    diags: &mut Diagnostics,
) {
    let near = closest_match(allowed.iter().copied(), key);
    let hint = near.map(|near| format!(" Did you mean {near:?}?")).unwrap_or_default();
    let key = excerpt(key);
    let allowed = allowed.join(", ");
    diags.unsupported(at, format!("{key:?} is not supported in {key_path}.{hint} Allowed: {allowed}"));
}

/// Returns a scalar's text. Reports an error for null, lists, maps, expressions and NUL characters.
pub(super) fn text(node: &Node, key_path: &str, diags: &mut Diagnostics) -> Option<String> {
    match &node.value {
        Value::Scalar(scalar) if !node.is_null() => {
            let text = scalar.text.as_str();
            if text.contains("${{") {
                diags.unsupported(node.at, format!("expressions are not supported in {key_path}"));
            }
            if text.contains('\0') {
                diags.unsupported(node.at, format!("{key_path} contains a NUL character"));
            }
            Some(text.to_owned())
        }
        _ => {
            diags.unsupported(node.at, format!("{key_path} is {}, expected a single value", node.kind()));
            None
        }
    }
}

pub(super) fn boolean(node: &Node, key_path: &str, diags: &mut Diagnostics) -> Option<bool> {
    let text = text(node, key_path, diags)?;
    let value = text.to_ascii_lowercase().parse().ok();
    if value.is_none() {
        diags.unsupported(node.at, format!("{key_path} is {:?}, expected true or false", excerpt(&text)));
    }
    value
}

pub(super) fn number<N>(node: &Node, key_path: &str, min: N, max: N, diags: &mut Diagnostics) -> Option<N>
where
    N: FromStr + PartialOrd + Display + Copy,
{
    let text = text(node, key_path, diags)?;
    let number = text.parse::<N>().ok().filter(|number| (min..=max).contains(number));
    if number.is_none() {
        let text = excerpt(&text);
        diags.unsupported(
            node.at,
            format!("{key_path} is {text:?}, expected a whole number from {min} to {max}"),
        );
    }
    number
}

/// Reads either a single scalar or a list of scalars.
pub(super) fn texts(node: &Node, key_path: &str, diags: &mut Diagnostics) -> Vec<(Position, String)> {
    match &node.value {
        Value::List(items) => {
            items.iter().filter_map(|item| Some((item.at, text(item, key_path, diags)?))).collect()
        }
        _ => text(node, key_path, diags).map(|text| (node.at, text)).into_iter().collect(),
    }
}
