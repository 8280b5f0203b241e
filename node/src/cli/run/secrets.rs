//! Collects the secrets of a local run from options, the environment and a file.
//!
//! Must not depend on where they go.

use std::path::Path;

use super::super::Failure;
use super::super::submit::bytes_of;
use super::super::text;
use super::env_file;

/// A secret from an option. Without a value, it is taken from the environment.
#[derive(Clone, PartialEq, Eq)]
pub struct Named {
    name: String,
    value: Option<String>,
}

// Implemented by hand, so that the value is never printed.
impl std::fmt::Debug for Named {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Named({})", self.name)
    }
}

/// Parses `NAME` or `NAME=VALUE`.
pub fn named(text: &str) -> Result<Named, String> {
    let (name, value) = match text.split_once('=') {
        Some((name, value)) => (name, Some(value.to_owned())),
        None => (text, None),
    };
    if name.is_empty() {
        return Err("expected NAME or NAME=VALUE".to_owned());
    }
    Ok(Named { name: name.to_owned(), value })
}

/// Returns names in capitals with their values. Options override the file, and a later option an earlier one.
pub fn all(options: &[Named], file: Option<&Path>) -> Result<Vec<(String, String)>, Failure> {
    let mut all = Vec::new();
    if let Some(path) = file {
        let wrong = |why: String| Failure::Input {
            path: path.to_owned(),
            source: std::io::Error::new(std::io::ErrorKind::InvalidData, why),
        };
        let text = text::decoded(&bytes_of(path)?).map_err(wrong)?;
        all = env_file::pairs(&text).map_err(wrong)?;
    }
    for Named { name, value } in options {
        let value = value.clone().or_else(|| std::env::var(name).ok());
        let value = value.ok_or_else(|| Failure::NoSecret { name: name.clone() })?;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_value_of_a_name_counts_and_an_empty_one_takes_it_away() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("env");
        std::fs::write(&file, "A=1\nB=2\na=3\n").unwrap();
        let found = all(&[named("b=").unwrap(), named("C=4").unwrap()], Some(&file)).unwrap();
        assert_eq!(found, [("A", "3"), ("C", "4")].map(|(name, value)| (name.to_owned(), value.to_owned())));
    }

    #[test]
    fn an_option_shows_no_value() {
        let secret = named("TOKEN=hunter2=").unwrap();
        assert_eq!(secret.value.as_deref(), Some("hunter2="));
        assert!(!format!("{secret:?}").contains("hunter2"));
        assert!(named("=x").is_err());
    }
}
