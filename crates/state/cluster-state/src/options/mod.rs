//! The options of a repository. `table` has a row for each. Storage, the API, the command line, the forms, the settings
//! file, the audit log and the reference all follow those rows (docs/adr/0092).

mod released_fields;
mod row;
mod storage;
mod table;

pub use row::{Lift, Literal, NewSource, OptionType, RepoChange, RepoOption, Row};
pub use storage::{encode, inherit, release_of_keys, store};
pub use table::*;

pub fn all() -> impl Iterator<Item = &'static Row> {
    GROUPS.iter().flat_map(|(_, rows)| rows.iter().copied())
}

#[must_use]
pub fn find(key: &str) -> Option<&'static Row> {
    all().find(|row| row.key() == key)
}
