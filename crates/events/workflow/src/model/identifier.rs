//! Checks the ids of jobs and steps, and generates missing ones. Rules: actions/languageservices
//! `workflow-parser/src/model/converter/id-builder.ts`. Ids are compared without case, as GitHub's service
//! does.

use std::collections::{HashMap, HashSet};

use crate::diagnostic::excerpt;

/// Ids must be shorter than this.
const MAX_LENGTH: usize = 100;

/// Why an id is refused. The messages match GitHub's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum IdError {
    #[error(
        "The identifier '{id}' is invalid. IDs may only contain alphanumeric characters, '_', and '-'. IDs must \
         start with a letter or '_' and and must be less than {MAX_LENGTH} characters."
    )]
    Malformed { id: String },
    #[error("The identifier '{id}' is invalid. IDs starting with '__' are reserved.")]
    Reserved { id: String },
    #[error("The identifier '{id}' may not be used more than once within the same scope.")]
    Taken { id: String },
}

/// The ids in use among a workflow's jobs or within one list of steps.
#[derive(Debug, Default)]
pub(super) struct IdRegistry {
    taken: HashSet<String>,
    /// The last suffix generated for each name. Starting from it avoids quadratic time when many steps have
    /// the same name.
    name_counts: HashMap<String, usize>,
}

impl IdRegistry {
    /// Registers an id from the file. Fails if the id is malformed, reserved or already in use.
    pub(super) fn register(&mut self, id: &str) -> Result<(), IdError> {
        if !is_valid_id(id) {
            return Err(IdError::Malformed { id: excerpt(id) });
        }
        if id.starts_with("__") {
            return Err(IdError::Reserved { id: excerpt(id) });
        }
        if !self.taken.insert(id.to_ascii_lowercase()) {
            return Err(IdError::Taken { id: excerpt(id) });
        }
        Ok(())
    }

    /// Generates an id: `__` and the name, followed by a number if that id is taken.
    pub(super) fn generate(&mut self, name: &str) -> String {
        let fine = |c: char| if c.is_ascii_alphanumeric() || c == '_' || c == '-' { c } else { '_' };
        let original: String = "__".chars().chain(name.chars().map(fine)).collect();
        let mut count = self.name_counts.get(&original).copied().unwrap_or_default();
        loop {
            count += 1;
            let suffix = if count == 1 { String::new() } else { format!("_{count}") };
            let head = &original[..original.len().min(MAX_LENGTH - suffix.len())];
            let candidate = format!("{head}{suffix}");
            if self.taken.insert(candidate.to_ascii_lowercase()) {
                self.name_counts.insert(original, count);
                return candidate;
            }
        }
    }
}

fn is_valid_id(id: &str) -> bool {
    id.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && id.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_' || b == b'-')
        && id.len() < MAX_LENGTH
}

#[cfg(test)]
mod tests {
    use super::IdRegistry;

    #[test]
    fn ids_are_taken_once_and_made_up_apart() {
        let mut ids = IdRegistry::default();
        assert_eq!(ids.register("a-b_1"), Ok(()));
        assert!(ids.register("A-b_1").is_err() && ids.register("1a").is_err() && ids.register("").is_err());
        assert!(ids.register("__x").is_err_and(|error| error.to_string().contains("reserved")));
        assert!(ids.register(&"x".repeat(100)).is_err() && ids.register(&"x".repeat(99)).is_ok());
        assert_eq!(ids.generate("run"), "__run");
        assert_eq!(ids.generate("run"), "__run_2");
        assert_eq!(ids.generate("actions/check out"), "__actions_check_out");
        let first = ids.generate(&"é".repeat(200));
        let second = ids.generate(&"é".repeat(200));
        assert_eq!((first.len(), second.len()), (100, 100));
        assert!(second.ends_with("_2"));
    }
}
