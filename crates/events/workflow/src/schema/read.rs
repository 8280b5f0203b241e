//! Checks a YAML tree against the schema. Rules: actions/languageservices
//! `workflow-parser/src/templates/template-reader.ts`.
//!
//! Invalid values are reported and kept, so that the rest of the file is checked, too.

use std::collections::HashSet;

use super::job::EXTENSION;
use super::scalar;
use super::{ANY, Definition, Mapping, ValueType};
use crate::diagnostic::{Position, closest_match};
use crate::diagnostic_list::Diagnostics;
use crate::expression::{Scope, fold_case};
use crate::template::{Content, ExtensionYaml, Template};
use crate::yaml::{Key, Node, Value};

/// GitHub's message for a map whose keys fit several definitions.
const AMBIGUOUS_MAP_MESSAGE: &str = "There's not enough info to determine what you meant.";

pub(crate) fn read(node: &Node, definition: &'static Definition, diags: &mut Diagnostics) -> Template {
    Reader { diags }.value(node, definition, Scope::NONE)
}

struct Reader<'a> {
    diags: &'a mut Diagnostics,
}

impl Reader<'_> {
    fn value(&mut self, node: &Node, definition: &'static Definition, around: Scope) -> Template {
        let scope = definition.scope.unwrap_or(around);
        let at = node.at;
        if definition.accepted.iter().any(|form| matches!(form, ValueType::Foreign)) {
            return Template { at, content: Content::Foreign(ExtensionYaml(node.clone())) };
        }
        match &node.value {
            Value::Scalar(scalar) => {
                let read = scalar::read(scalar, at, scope, self.diags);
                scalar::check(read, definition, scope, self.diags)
            }
            Value::List(items) => {
                let item = definition.accepted.iter().find_map(|form| match form {
                    ValueType::List(item) => Some(*item),
                    _ => None,
                });
                let Some(item) = item else {
                    self.diags.invalid(at, "A sequence was not expected");
                    return Template { at, content: Content::List(Vec::new()) };
                };
                let items = items.iter().map(|node| self.value(node, item, scope)).collect();
                Template { at, content: Content::List(items) }
            }
            Value::Map(entries) => {
                let maps: Vec<_> = definition
                    .accepted
                    .iter()
                    .filter_map(|form| if let ValueType::Map(map) = form { Some(*map) } else { None })
                    .collect();
                if maps.is_empty() {
                    self.diags.invalid(at, "A mapping was not expected");
                    return Template { at, content: Content::Map(Vec::new()) };
                }
                let entries = self.without_ignored_keys(entries, definition, &maps);
                self.map(at, &entries, maps, scope)
            }
        }
    }

    /// Leaves out the keys that GitHub ignores in this map, and warns about each.
    fn without_ignored_keys<'n>(
        &mut self,
        entries: &'n [(Key, Node)],
        definition: &Definition,
        maps: &[&Mapping],
    ) -> Vec<&'n (Key, Node)> {
        let words = definition.accepted.iter().find_map(|form| match form {
            ValueType::IgnoringOtherKeys(words) => Some(words),
            _ => None,
        });
        let Some(words) = words else { return entries.iter().collect() };
        let known = || maps.iter().flat_map(|map| map.properties).map(|property| property.name);
        let (kept, ignored): (Vec<_>, Vec<_>) =
            entries.iter().partition(|(key, _)| known().any(|name| name == key.text));
        for (key, _) in ignored {
            let hint = closest_match(known(), &key.text).map(|near| format!(". Did you mean {near:?}?"));
            let shown = scalar::excerpt(&key.text);
            self.diags
                .warn(key.at, format!("{words} `{shown}`, so it is ignored{}", hint.unwrap_or_default()));
        }
        kept
    }

    /// Reads a map that may match any of the definitions in `maps`. Its keys determine which definition
    /// applies.
    fn map(
        &mut self,
        at: Position,
        entries: &[&(Key, Node)],
        mut maps: Vec<&'static Mapping>,
        scope: Scope,
    ) -> Template {
        let others = maps.first().and_then(|map| map.others);
        let mut seen = HashSet::new();
        let mut has_dynamic_key = false;
        let mut is_known = true;
        let mut read = Vec::new();
        for (key, node) in entries {
            let name = scalar::read_text(&key.text, key.at, scope, self.diags);
            let Content::Text(text) = &name.content else {
                has_dynamic_key = true;
                if scope.is_empty() {
                    self.diags.invalid(key.at, "A template expression is not allowed in this context");
                    continue;
                }
                let all_others = maps.iter().all(|map| map.properties.is_empty());
                let value = others.filter(|_| all_others).map_or(&ANY, |(_, value)| value);
                let value = self.value(node, value, scope);
                read.push((name, value));
                continue;
            };
            if !text.is_empty() && !seen.insert(fold_case(text)) {
                self.diags.invalid(key.at, format!("'{}' is already defined", scalar::excerpt(text)));
                continue;
            }
            if let Some(definition) = property(&mut maps, text) {
                let value = self.value(node, definition, scope);
                read.push((name, value));
            } else if let Some((key_definition, value_definition)) = others {
                let name = scalar::check(name, key_definition, scope, self.diags);
                let value = self.value(node, value_definition, scope);
                read.push((name, value));
            } else {
                self.unknown_key(key.at, text, &maps);
                is_known = false;
            }
        }
        match maps.as_slice() {
            [map] if !has_dynamic_key => self.check_required(at, map, &read),
            [_] => {}
            several => {
                self.report_ambiguous_map(at, several);
                if !is_known {
                    self.diags.mark_follow_on(at);
                }
            }
        }
        Template { at, content: Content::Map(read) }
    }

    fn check_required(&mut self, at: Position, map: &Mapping, read: &[(Template, Template)]) {
        // The model finds a property only by its exact name.
        let has = |name: &str| {
            read.iter().any(|(key, _)| matches!(&key.content, Content::Text(text) if text == name))
        };
        for property in map.properties.iter().filter(|property| property.required) {
            if !has(property.name) {
                self.diags.invalid(at, format!("Required property is missing: {}", property.name));
            }
        }
    }

    fn unknown_key(&mut self, at: Position, text: &str, maps: &[&Mapping]) {
        let mut known: Vec<_> =
            maps.iter().flat_map(|map| map.properties).map(|property| property.name).collect();
        known.sort_unstable();
        known.dedup();
        let hint = closest_match(known.iter().copied(), text).map(|near| format!(". Did you mean {near:?}?"));
        let hint = hint.unwrap_or_else(|| ".".to_owned());
        let text = scalar::excerpt(text);
        self.diags.invalid(at, format!("Unexpected value '{text}'{hint} Allowed: {}", known.join(", ")));
    }

    /// Reports a map whose keys fit several definitions, and lists the keys that would resolve the ambiguity.
    /// Leaves out the wait and cancel keys and `x-troupe`, to match GitHub's message.
    fn report_ambiguous_map(&mut self, at: Position, maps: &[&Mapping]) {
        let is_once = |name: &str| maps.iter().filter(|map| map.property(name).is_some()).count() == 1;
        let mut telling: Vec<_> = maps
            .iter()
            .flat_map(|map| map.properties)
            .map(|property| property.name)
            .filter(|name| is_once(name) && !["wait", "wait-all", "cancel", EXTENSION].contains(name))
            .collect();
        telling.sort_unstable();
        let message = format!("{AMBIGUOUS_MAP_MESSAGE} Add one of these properties");
        self.diags.ambiguous_map(at, format!("{message}: {}", telling.join(", ")));
    }
}

/// Returns a key's definition, and narrows `maps` down to the candidates that have the key.
fn property(maps: &mut Vec<&'static Mapping>, name: &str) -> Option<&'static Definition> {
    let found = maps.iter().rev().find_map(|map| map.property(name))?;
    maps.retain(|map| map.property(name).is_some());
    Some(found.definition)
}
