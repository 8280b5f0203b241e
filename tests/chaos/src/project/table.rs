//! Collects checks, each with the found and the expected value, and measured figures, which are not checked.

use std::fmt::{Debug, Display};

use serde::Serialize;

/// A check.
#[derive(Debug, Clone, Serialize)]
pub struct Row {
    /// The part of the test that it belongs to.
    pub part: &'static str,
    pub what: String,
    pub found: String,
    pub expected: String,
    pub ok: bool,
}

/// All checks and figures.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Table {
    /// In the order in which they ran.
    pub rows: Vec<Row>,
    /// Names and values.
    pub figures: Vec<(String, String)>,
    #[serde(skip)]
    part: &'static str,
}

impl Table {
    /// Starts a new part. Later checks and figures belong to it.
    pub(super) fn part(&mut self, part: &'static str) {
        eprintln!("{part}");
        self.part = part;
    }

    /// Compares a value with the expected one.
    pub(super) fn check<T: Debug + PartialEq<U>, U: Debug>(
        &mut self,
        what: impl Display,
        found: T,
        expected: U,
    ) {
        let ok = found == expected;
        let found = format!("{found:?}");
        let expected = format!("{expected:?}");
        if !ok {
            eprintln!("  FAILED: {what}: found {found}, expected {expected}");
        }
        self.rows.push(Row { part: self.part, what: what.to_string(), found, expected, ok });
    }

    /// Records a figure.
    pub(super) fn figure(&mut self, what: impl Display, value: impl Display) {
        eprintln!("  {what}: {value}");
        self.figures.push((format!("{}: {what}", self.part), value.to_string()));
    }

    /// Whether every check passed.
    #[must_use]
    pub fn all_passed(&self) -> bool {
        self.rows.iter().all(|row| row.ok)
    }
}
