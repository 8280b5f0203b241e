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
    /// Write access includes read access.
    Write,
}

impl Permissions {
    /// Returns the level of one permission, such as `contents`.
    #[must_use]
    pub fn level(&self, permission: &str) -> Level {
        match self {
            // `id-token` has no read level, so `read-all` does not grant it.
            Self::ReadAll if permission == "id-token" => Level::None,
            Self::ReadAll => Level::Read,
            Self::WriteAll => Level::Write,
            Self::Each(levels) => levels.get(permission).copied().unwrap_or(Level::None),
        }
    }
}

/// The permissions in GitHub's order. Newer permissions are checked only if the file names them.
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
    /// Lists each granted permission with its level. Omits those at [`Level::None`].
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

    /// Returns GitHub's default permissions: read access to `contents` and `packages`.
    #[must_use]
    pub fn restricted_default() -> Self {
        Self::Each([("contents".to_owned(), Level::Read), ("packages".to_owned(), Level::Read)].into())
    }

    /// Lists the permissions that exceed `allowed`, each as its name, requested level and allowed level.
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
    /// Returns the level as it is written in workflow files.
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
