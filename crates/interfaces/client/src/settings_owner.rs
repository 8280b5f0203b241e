//! The argument that says whose secrets or variables a command is about.

use std::fmt;
use std::str::FromStr;

use domain::{ParseIdError, RepoName};

pub const OWNER_HELP: &str = "Name of the repository, or a prefix such as 'acme/*' for all that match [default: the repository of the current checkout]";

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
