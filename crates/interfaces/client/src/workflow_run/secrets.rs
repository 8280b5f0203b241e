//! Collects the secrets of a local run from options, the environment and a file.

use std::path::Path;

use crate::{Failure, env_file, input};

/// A parsed `--secret` option. If it has no value, the environment variable of the same name is used.
#[derive(Clone, PartialEq, Eq)]
pub struct SecretOption {
    name: String,
    value: Option<String>,
}

// Implemented by hand, so that the value is never printed.
impl std::fmt::Debug for SecretOption {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SecretOption({})", self.name)
    }
}

/// Parses `NAME` or `NAME=VALUE`.
pub fn parse_option(text: &str) -> Result<SecretOption, String> {
    let (name, value) = match text.split_once('=') {
        Some((name, value)) => (name, Some(value.to_owned())),
        None => (text, None),
    };
    if name.is_empty() {
        return Err("expected NAME or NAME=VALUE".to_owned());
    }
    Ok(SecretOption { name: name.to_owned(), value })
}

/// Returns the secrets as upper-cased names with their values. Options override the file, and later options
/// override earlier ones.
pub fn collect(options: &[SecretOption], file: Option<&Path>) -> Result<Vec<(String, String)>, Failure> {
    let mut all = Vec::new();
    if let Some(path) = file {
        let text = input::read_text(path)?;
        all = env_file::parse(&text).map_err(|error| input::invalid_file(path, error))?;
    }
    for SecretOption { name, value } in options {
        let value = value.clone().or_else(|| std::env::var(name).ok());
        let value = value.ok_or_else(|| Failure::SecretWithoutValue { name: name.clone() })?;
        all.push((name.to_ascii_uppercase(), value));
    }
    let mut last = Vec::<(String, String)>::new();
    for (name, value) in all {
        last.retain(|(other, _)| *other != name);
        last.push((name, value));
    }
    // As in a workflow, an empty secret counts as not set.
    last.retain(|(_, value)| !value.is_empty());
    Ok(last)
}
