//! Reads `permissions` of a job or workflow.

use std::collections::BTreeMap;

use super::fields::{entries, literal_text};
use crate::template::Template;

/// What a run's token may do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Permissions {
    ReadAll,
    WriteAll,
    /// Permissions that are not listed are [`Level::None`].
    Each(BTreeMap<String, Level>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    None,
    Read,
    /// Includes reading.
    Write,
}

impl Permissions {
    /// The level for one permission, such as `contents`.
    #[must_use]
    pub fn level(&self, permission: &str) -> Level {
        match self {
            // An identity token cannot be read. `models` and a few others can only be read, so for them this
            // is everything.
            Self::ReadAll if permission == "id-token" => Level::None,
            Self::ReadAll => Level::Read,
            Self::WriteAll => Level::Write,
            Self::Each(levels) => levels.get(permission).copied().unwrap_or(Level::None),
        }
    }
}

/// Permissions in GitHub's order. Newer ones are checked only if the file names them.
const NAMES: [&str; 13] = [
    "actions",
    "checks",
    "contents",
    "deployments",
    "discussions",
    "issues",
    "packages",
    "pages",
    "pull-requests",
    "repository-projects",
    "statuses",
    "security-events",
    "id-token",
];

impl Permissions {
    /// The level of each permission that is not [`Level::None`].
    #[must_use]
    pub fn levels(&self) -> Vec<(&str, Level)> {
        let named: Vec<&str> = match self {
            Self::Each(levels) => levels.keys().map(String::as_str).collect(),
            Self::ReadAll | Self::WriteAll => NAMES.into(),
        };
        named
            .into_iter()
            .map(|name| (name, self.level(name)))
            .filter(|(_, level)| *level > Level::None)
            .collect()
    }

    /// GitHub's default if neither the file nor the repository says otherwise: reading sources and packages.
    #[must_use]
    pub fn restricted_default() -> Self {
        Self::Each([("contents".to_owned(), Level::Read), ("packages".to_owned(), Level::Read)].into())
    }

    /// The permissions requested beyond the allowed ones: name, requested level and allowed level.
    pub(super) fn exceeding<'a>(&'a self, allowed: &Self) -> Vec<(&'a str, Level, Level)> {
        let named = match self {
            Self::Each(levels) => levels.keys().map(String::as_str).collect(),
            _ => Vec::new(),
        };
        let later = named.into_iter().filter(|name| !NAMES.contains(name));
        let compared = NAMES.into_iter().chain(later);
        let compared = compared.map(|name| (name, self.level(name), allowed.level(name)));
        compared.filter(|(_, asked, allowed)| asked > allowed).collect()
    }
}

impl Level {
    /// The word used in workflow files.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Read => "read",
            Self::Write => "write",
        }
    }
}

pub(super) fn permissions(template: &Template) -> Option<Permissions> {
    match template.text().as_deref() {
        Some("read-all") => return Some(Permissions::ReadAll),
        Some("write-all") => return Some(Permissions::WriteAll),
        Some(_) => return None,
        None => {}
    }
    let level = |text: &str| match text {
        "read" => Some(Level::Read),
        "write" => Some(Level::Write),
        "none" => Some(Level::None),
        _ => None,
    };
    let levels = entries(template).filter_map(|entry| {
        let value = literal_text(entry.value)?;
        Some((entry.key.to_owned(), level(&value.value)?))
    });
    Some(Permissions::Each(levels.collect()))
}
