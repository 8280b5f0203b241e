//! The types that describe a setting.

use cluster_state::Field;
use cluster_state::options::{self, Row};

/// Says which commands store a kind. A topic may depend on those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    Edition,
    WorkflowPolicy,
    NetworkList,
    Queue,
    Pool,
    Connection,
    Repo,
    Environment,
    Variable,
    Secret,
    NotificationRule,
    Role,
}

/// A kind of table in the settings file, such as that of a pool.
#[derive(Debug)]
pub struct Kind {
    /// The dotted key, with `*` for each name.
    pub pattern: &'static str,
    pub topic: Topic,
    /// Completes "Add ..." and "Change ...".
    pub noun: &'static str,
    /// The fields that are not options of a repository, in groups with a heading. The heading may be empty.
    pub(super) own_groups: &'static [(&'static str, &'static [Field])],
}

impl Kind {
    fn option_groups(&self) -> &'static [(&'static str, &'static [&'static Row])] {
        if self.topic == Topic::Repo { options::GROUPS } else { &[] }
    }

    /// Returns all fields, in groups with a heading.
    pub fn groups(&self) -> Vec<(&'static str, Vec<&'static Field>)> {
        let mut groups = Vec::new();
        for (heading, rows) in self.option_groups() {
            groups.push((*heading, Vec::from_iter(rows.iter().map(|row| &row.field))));
        }

        for (heading, fields) in self.own_groups {
            match groups.iter_mut().find(|(known, _)| known == heading && !known.is_empty()) {
                Some((_, known)) => known.extend(*fields),
                None => groups.push((*heading, Vec::from_iter(*fields))),
            }
        }
        groups
    }

    pub fn fields(&self) -> impl Iterator<Item = &'static Field> + use<> {
        let options = self.option_groups().iter().flat_map(|(_, rows)| *rows).map(|row| &row.field);
        options.chain(self.own_groups.iter().flat_map(|(_, fields)| *fields))
    }

    pub fn field(&self, name: &str) -> Option<&'static Field> {
        self.fields().find(|field| field.name == name)
    }

    /// Returns false for a table that exists exactly once.
    pub fn is_named(&self) -> bool {
        self.pattern.ends_with('*')
    }

    /// Returns the part of the pattern that follows `path`, which is empty at its end. None if `path` leads elsewhere.
    pub(super) fn part_after(&self, path: &[String]) -> Option<&'static str> {
        let mut parts = self.pattern.split('.');
        let fits = path.iter().all(|name| parts.next().is_some_and(|part| part == "*" || part == name));
        fits.then(|| parts.next().unwrap_or_default())
    }
}
