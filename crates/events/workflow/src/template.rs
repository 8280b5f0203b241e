//! Workflow file values that may contain expressions. The schema check turns YAML into templates, and the
//! typed model is built from them.

use crate::budget::{Budget, ENTRY_OVERHEAD_BYTES};
use crate::diagnostic::Position;
use crate::expression::{Environment, Error, Expression, Object, Options, Value, evaluate};
use crate::yaml::{Node, number_text};

/// Limits the size of an evaluated list or map.
const COLLECTION_BUDGET: Budget = Budget::mebibytes(8);

#[derive(Debug, Clone, PartialEq)]
pub struct Template {
    pub at: Position,
    pub content: Content,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Content {
    Null,
    Boolean(bool),
    Number(f64),
    /// Text without expressions.
    Text(String),
    /// An expression. A string that mixes text and expressions becomes a single `format` call.
    Expression(Expression),
    /// `${{ insert }}` as a key: the entries of its value are inserted here.
    Insert,
    List(Vec<Template>),
    /// Keys and values in order.
    Map(Vec<(Template, Template)>),
    /// Troupe-specific YAML that is not part of GitHub's workflow syntax.
    Foreign(ExtensionYaml),
}

/// Unparsed YAML of a key that only Troupe has.
#[derive(Debug, Clone, PartialEq)]
pub struct ExtensionYaml(pub(crate) Node);

impl Template {
    /// Returns a literal scalar as text, or None for expressions, lists and maps.
    #[must_use]
    pub fn text(&self) -> Option<String> {
        match &self.content {
            Content::Null => Some(String::new()),
            Content::Boolean(value) => Some(value.to_string()),
            Content::Number(value) => Some(number_text(*value)),
            Content::Text(text) => Some(text.clone()),
            _ => None,
        }
    }

    /// Returns the value of a map's literal key.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&Self> {
        let Content::Map(entries) = &self.content else { return None };
        let is_key = |name: &Self| matches!(&name.content, Content::Text(text) if text == key);
        entries.iter().find(|(name, _)| is_key(name)).map(|(_, value)| value)
    }

    /// True if the value is or contains an expression.
    #[must_use]
    pub fn is_dynamic(&self) -> bool {
        match &self.content {
            Content::Expression(_) | Content::Insert => true,
            Content::List(items) => items.iter().any(Self::is_dynamic),
            Content::Map(entries) => {
                entries.iter().any(|(key, value)| key.is_dynamic() || value.is_dynamic())
            }
            _ => false,
        }
    }

    /// True if the value is one expression, or a map with an expression as a key. Its keys are then known only
    /// after evaluation.
    #[must_use]
    pub fn has_computed_keys(&self) -> bool {
        match &self.content {
            Content::Map(entries) => entries.iter().any(|(key, _)| key.is_dynamic()),
            content => matches!(content, Content::Expression(_)),
        }
    }

    /// Approximate memory use in bytes.
    pub(crate) fn size(&self) -> usize {
        let content = match &self.content {
            Content::Null | Content::Boolean(_) | Content::Number(_) | Content::Insert => 0,
            Content::Text(text) => text.len(),
            Content::Expression(expression) => expression.size(),
            Content::List(items) => items.iter().map(Self::size).sum(),
            Content::Map(entries) => entries.iter().map(|(key, value)| key.size() + value.size()).sum(),
            Content::Foreign(ExtensionYaml(node)) => node.size(),
        };
        ENTRY_OVERHEAD_BYTES + content
    }

    /// Evaluates all expressions in the value. If a list item is an expression that yields a list, that list
    /// is spliced in. An error has the position of the first expression that failed or exceeded the size
    /// limit.
    pub fn resolve(
        &self,
        contexts: &Object,
        environment: &dyn Environment,
    ) -> Result<Value, (Position, Error)> {
        Resolver { contexts, environment, budget: COLLECTION_BUDGET }.value(self)
    }
}

struct Resolver<'a> {
    contexts: &'a Object,
    environment: &'a dyn Environment,
    budget: Budget,
}

impl Resolver<'_> {
    fn value(&mut self, template: &Template) -> Result<Value, (Position, Error)> {
        Ok(match &template.content {
            Content::Null | Content::Insert | Content::Foreign(_) => Value::Null,
            Content::Boolean(value) => Value::Boolean(*value),
            Content::Number(value) => Value::Number(*value),
            Content::Text(text) => Value::text(text),
            Content::Expression(expression) => {
                evaluate(expression, self.contexts, self.environment, Options::default())
                    .map_err(|error| (template.at, error))?
            }
            Content::List(items) => {
                let mut values = Vec::new();
                for item in items {
                    match (&item.content, self.counted_value(item)?) {
                        (Content::Expression(_), Value::Array(list)) => values.extend_from_slice(&list.items),
                        (_, value) => values.push(value),
                    }
                }
                Value::array(values)
            }
            Content::Map(entries) => {
                let mut object = Object::default();
                for (key, value) in entries {
                    let value = self.counted_value(value)?;
                    match (&key.content, &value) {
                        (Content::Insert, Value::Object(inner)) => {
                            inner.iter().for_each(|(name, value)| object.insert(name, value.clone()));
                        }
                        (Content::Insert, _) => {}
                        _ => object.insert(&self.counted_value(key)?.as_text(), value),
                    }
                }
                Value::Object(std::sync::Arc::new(object))
            }
        })
    }

    /// Evaluates a list item or a map's key or value, and counts expression results against the size limit.
    /// Literals are not counted, because the file size limit already bounds them.
    fn counted_value(&mut self, template: &Template) -> Result<Value, (Position, Error)> {
        let value = self.value(template)?;
        if matches!(template.content, Content::Expression(_)) {
            self.budget.take(value.size()).map_err(|over| {
                (template.at, Error::evaluation(format!("the expressions of this list or map give {over}")))
            })?;
        }
        Ok(value)
    }
}
