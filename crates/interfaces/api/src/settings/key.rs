//! The key that names a setting in the file, in errors and in the audit log.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;

use serde_json::{Map, Value};

use super::Kind;
use super::catalog::KINDS;
use crate::problem::Problem;

/// The values of a setting, by the names of its fields.
pub type Values = Map<String, Value>;
/// Settings in the order in which they are stored.
pub type Entries = BTreeMap<Key, Values>;

#[derive(Debug, Clone)]
pub struct Key {
    kind: &'static Kind,
    path: Vec<String>,
}

impl Key {
    /// Puts the names in place of the pattern's stars.
    pub fn new(kind: &'static Kind, names: &[&str]) -> Self {
        let mut names = names.iter().copied();
        let parts = kind
            .pattern
            .split('.')
            .map(|part| if part == "*" { names.next().unwrap_or_default() } else { part });
        Self { kind, path: parts.map(str::to_owned).collect() }
    }

    pub(super) fn from_path(path: &[String]) -> Option<Self> {
        let kind = KINDS.iter().find(|kind| kind.part_after(path) == Some(""))?;
        Some(Self { kind, path: path.to_vec() })
    }

    pub fn kind(&self) -> &'static Kind {
        self.kind
    }

    pub fn path(&self) -> &[String] {
        &self.path
    }

    /// Returns the last part.
    pub fn name(&self) -> &str {
        self.path.last().map_or("", String::as_str)
    }

    /// Returns the name that follows a fixed part of the pattern, such as `environments`.
    pub fn name_in(&self, table: &str) -> Option<&str> {
        self.path.get(self.position_after(table)?).map(String::as_str)
    }

    pub(super) fn rename_in(&mut self, table: &str, name: String) {
        if let Some(part) = self.position_after(table).and_then(|at| self.path.get_mut(at)) {
            *part = name;
        }
    }

    fn position_after(&self, table: &str) -> Option<usize> {
        self.kind.pattern.split('.').position(|part| part == table).map(|at| at + 1)
    }

    /// Returns the settings that contain this one, such as the repository of a variable.
    pub(super) fn owners(&self) -> impl Iterator<Item = Self> {
        (1..self.path.len()).filter_map(|end| Self::from_path(&self.path[..end]))
    }

    /// Makes the error of one setting name its place in the whole file.
    pub(super) fn locate(&self, problem: Problem) -> Problem {
        let field = problem.field.as_deref().filter(|name| self.kind.field(name).is_some());
        let place = field.map_or_else(|| self.to_string(), |field| format!("{self}.{field}"));
        let rest = field.and_then(|field| problem.detail.strip_prefix(field));
        let why = rest.and_then(|rest| rest.split_once(": ")).map(|(_, why)| why);
        let detail = format!("{place}: {}", why.unwrap_or(&problem.detail));
        Problem { field: Some(place), detail, ..problem }
    }
}

/// Writes a dotted key of TOML.
pub(super) fn dotted(path: &[String]) -> String {
    let spell = |part: &String| {
        let is_bare = !part.is_empty()
            && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
        if is_bare { part.clone() } else { Value::from(part.as_str()).to_string() }
    };
    Vec::from_iter(path.iter().map(spell)).join(".")
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&dotted(&self.path))
    }
}

impl Ord for Key {
    fn cmp(&self, other: &Self) -> Ordering {
        (self.kind.topic, &self.path).cmp(&(other.kind.topic, &other.path))
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.path == other.path
    }
}

impl Eq for Key {}
