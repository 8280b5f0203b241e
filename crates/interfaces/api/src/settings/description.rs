//! The types that describe a setting.

use cluster_state::Field;
use cluster_state::options;

/// Says which commands store a kind. A topic may depend on those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    Config,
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
    /// The fields, in groups with a heading, which may be empty. Read them with [`Kind::groups`].
    pub(super) own_groups: &'static [(&'static str, &'static [Field])],
}

impl Kind {
    /// Returns the fields in groups with a heading. A repository's groups begin with the options under that heading.
    pub fn groups(&self) -> impl Iterator<Item = (&'static str, Vec<&'static Field>)> + use<> {
        let has_options = self.topic == Topic::Repo;
        self.own_groups.iter().map(move |(heading, own)| {
            let rows = options::GROUPS.iter().filter(|(of_rows, _)| has_options && of_rows == heading);
            let options = rows.flat_map(|(_, rows)| *rows).map(|row| &row.field);
            let unplaced = options.filter(|field| !own.iter().any(|one| one.name == field.name));
            (*heading, unplaced.chain(*own).collect())
        })
    }

    pub fn fields(&self) -> impl Iterator<Item = &'static Field> + use<> {
        self.groups().flat_map(|(_, fields)| fields)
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
