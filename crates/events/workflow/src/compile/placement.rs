//! Parses the `require`, `prefer` and `tolerate` keys of `x-troupe`, and evaluates their expressions.

use domain::{Requirements, check_identifier, limits};

use super::fields::Fields;
use crate::diagnostic::{Diagnostic, Position, excerpt};
use crate::diagnostic_list::Diagnostics;
use crate::expression::{NoEnvironment, Object, Value};
use crate::schema::{IN_JOB, read_text};
use crate::template::Template;
use crate::yaml::{self, Node, TAG_HINT};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Key {
    Require,
    Prefer,
    Tolerate,
}

/// The unevaluated values of a job's `require`, `prefer` and `tolerate` keys.
#[derive(Debug, Default)]
pub(crate) struct Placement(Vec<(Key, Template)>);

impl Placement {
    pub(super) fn read(fields: &mut Fields<'_>, diags: &mut Diagnostics) -> Self {
        // Values without `${{ }}` are checked now, so that the linter reports them.
        let mut values = Vec::new();
        let mut checked = Requirements::default();
        for key in [Key::Require, Key::Prefer, Key::Tolerate] {
            let Some(node) = fields.take(key.name()) else { continue };
            let items = match &node.value {
                yaml::Value::List(items) if key != Key::Require => items.as_slice(),
                _ => std::slice::from_ref(node),
            };
            for item in items {
                let Some(value) = key.read(item, diags) else { continue };
                if let Some(Err(error)) = value.text().map(|text| key.add(&text, value.at, &mut checked)) {
                    diags.add(error);
                }
                values.push((key, value));
            }
        }
        Self(values)
    }

    pub(crate) fn templates(&self) -> impl Iterator<Item = &Template> {
        self.0.iter().map(|(_, template)| template)
    }

    /// Evaluates the values for one job and returns `all` with the resulting requirements added.
    pub(crate) fn resolve(
        &self,
        contexts: &Object,
        mut all: Requirements,
    ) -> Result<Requirements, Diagnostic> {
        for (key, template) in &self.0 {
            let value = template.resolve(contexts, &NoEnvironment);
            let value = value.map_err(|(at, error)| at.invalid(error.to_string()))?;
            let items = match &value {
                Value::Array(array) if *key != Key::Require => &array.items[..],
                _ => std::slice::from_ref(&value),
            };
            for item in items {
                if !item.is_primitive() {
                    return Err(key.error(template.at, "gives a list or a map, expected a single value"));
                }
                key.add(&item.as_text(), template.at, &mut all)?;
            }
        }
        Ok(all)
    }
}

impl Key {
    fn name(self) -> &'static str {
        match self {
            Self::Require => "require",
            Self::Prefer => "prefer",
            Self::Tolerate => "tolerate",
        }
    }

    fn error(self, at: Position, problem: &str) -> Diagnostic {
        at.unsupported(format!("x-troupe.{} {problem}", self.name()))
    }

    fn read(self, node: &Node, diags: &mut Diagnostics) -> Option<Template> {
        let problem = match &node.value {
            // YAML parses `! ssd` as a tag followed by `ssd`, which would silently invert the condition.
            yaml::Value::Scalar(scalar) if scalar.has_tag => format!("has a tag. {TAG_HINT}"),
            yaml::Value::Scalar(scalar) if !node.is_null() => {
                return Some(read_text(&scalar.text, node.at, IN_JOB, diags));
            }
            _ if self == Self::Tolerate => format!("is {}, expected the name of a taint", node.kind()),
            _ => format!("is {}, expected a condition such as \"ssd && arch == arm64\"", node.kind()),
        };
        diags.add(self.error(node.at, &problem));
        None
    }

    fn add(self, text: &str, at: Position, all: &mut Requirements) -> Result<(), Diagnostic> {
        let condition = || {
            let parsed = text.parse::<domain::Expression>();
            parsed.map_err(|error| self.error(at, &format!("has {:?}: {error}", excerpt(text))))
        };
        let at_most = |limit: usize, count: usize| match count > limit {
            true => Err(self.error(at, &format!("has more than {limit} entries"))),
            false => Ok(()),
        };
        match self {
            Self::Require => all.require = Some(condition()?),
            // Skip empty values, because a matrix may set these keys for only some of its jobs.
            Self::Prefer | Self::Tolerate if text.is_empty() => {}
            Self::Prefer => {
                all.prefer.push(condition()?);
                at_most(limits::MAX_PREFERENCES, all.prefer.len())?;
            }
            Self::Tolerate => {
                check_identifier("taint", text).map_err(|why| self.error(at, &format!("has an {why}")))?;
                all.tolerate.insert(text.to_owned());
                at_most(limits::MAX_NODE_PROPERTIES, all.tolerate.len())?;
            }
        }
        Ok(())
    }
}
