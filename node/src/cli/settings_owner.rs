//! The argument that says whose secrets or variables a command is about.

use std::fmt;
use std::str::FromStr;

use domain::{ParseIdError, RepoName};

/// A repository's name, or the beginning of names followed by `*`.
#[derive(Debug, Clone)]
pub struct SettingsOwner(String);

impl FromStr for SettingsOwner {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        match text.strip_suffix('*') {
            // A prefix is valid if a name can begin with it.
            Some(prefix) if format!("{prefix}x").parse::<RepoName>().is_ok() => Ok(Self(text.to_owned())),
            _ => text.parse::<RepoName>().map(|name| Self(name.to_string())),
        }
    }
}

impl fmt::Display for SettingsOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
