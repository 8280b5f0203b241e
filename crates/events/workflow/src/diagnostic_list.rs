//! Collects all problems of a file, so that one report shows them all.

use crate::diagnostic::{Diagnostic, Kind, Position};

/// Maximum number of errors, and of warnings, that are kept. Further errors are only counted, so that an
/// invalid file costs no more memory than a valid one.
const MAX_DIAGNOSTICS: usize = 100;

#[derive(Debug, Default)]
pub(crate) struct Diagnostics {
    errors: Vec<Diagnostic>,
    /// The number of errors dropped because of [`MAX_DIAGNOSTICS`].
    omitted: usize,
    warnings: Vec<Diagnostic>,
    /// The indexes in `errors` of the "not enough info" errors.
    ambiguous_maps: Vec<usize>,
    /// Positions of "not enough info" errors that merely follow from an unknown key, which has its own error.
    follow_ons: Vec<Position>,
}

impl Diagnostics {
    /// Adds an error that GitHub would also report.
    pub(crate) fn invalid(&mut self, at: Position, message: impl Into<String>) {
        self.add(at.invalid(message));
    }

    /// Adds an error for something that GitHub accepts but Troupe does not support.
    pub(crate) fn unsupported(&mut self, at: Position, message: impl Into<String>) {
        self.add(at.unsupported(message));
    }

    pub(crate) fn fails_job(&mut self, at: Position, message: impl Into<String>) {
        self.add(at.diagnostic(Kind::FailsJob, message));
    }

    /// Adds the "not enough info" error of a map whose keys fit several definitions.
    pub(crate) fn ambiguous_map(&mut self, at: Position, message: String) {
        if self.errors.len() < MAX_DIAGNOSTICS {
            self.ambiguous_maps.push(self.errors.len());
        }
        self.invalid(at, message);
    }

    /// Marks the "not enough info" error at this position as a consequence of another error.
    pub(crate) fn mark_follow_on(&mut self, at: Position) {
        self.follow_ons.push(at);
    }

    /// Removes the errors that `mark_follow_on` marked as consequences of other errors.
    pub(crate) fn remove_follow_ons(&mut self) {
        let places = std::mem::take(&mut self.follow_ons);
        for index in std::mem::take(&mut self.ambiguous_maps).into_iter().rev() {
            if places.contains(&self.errors[index].at()) {
                self.errors.remove(index);
            }
        }
    }

    /// Adds a warning about something that runs, but probably not as intended.
    pub(crate) fn warn(&mut self, at: Position, message: impl Into<String>) {
        if self.warnings.len() < MAX_DIAGNOSTICS {
            self.warnings.push(at.diagnostic(Kind::Warning, message));
        }
    }

    pub(crate) fn add(&mut self, one: Diagnostic) {
        if self.errors.len() < MAX_DIAGNOSTICS {
            self.errors.push(one);
        } else {
            self.omitted += 1;
        }
    }

    pub(crate) fn has_errors(&self) -> bool {
        !self.errors.is_empty()
    }

    /// Returns true if GitHub would also reject the file.
    pub(crate) fn any_invalid(&self) -> bool {
        self.errors.iter().any(|one| one.kind == Kind::Invalid)
    }

    /// Returns true if an `Invalid` error lies between `at` and `end`. None means the end of the file.
    pub(crate) fn is_invalid_within(&self, at: Position, end: Option<Position>) -> bool {
        let within = |one: &Diagnostic| at <= one.at() && end.is_none_or(|end| one.at() < end);
        self.errors.iter().any(|one| one.kind == Kind::Invalid && within(one))
    }

    /// Returns the errors and the warnings, each in file order. An `Invalid` error hides messages of other
    /// kinds at the same position.
    pub(crate) fn into_errors_and_warnings(mut self) -> (Vec<Diagnostic>, Vec<Diagnostic>) {
        let invalid = self.errors.iter().filter(|one| one.kind == Kind::Invalid);
        let places: Vec<_> = invalid.map(Diagnostic::at).collect();
        let matters = |one: &Diagnostic| one.kind == Kind::Invalid || !places.contains(&one.at());
        for found in [&mut self.errors, &mut self.warnings] {
            found.retain(matters);
            found.sort_by_key(Diagnostic::at);
        }
        if self.omitted > 0 {
            let left_out = self.errors.drain(MAX_DIAGNOSTICS.min(self.errors.len()) - 1..).next_back();
            self.errors.extend(left_out.map(|last| {
                let message = format!("{} more errors are not shown", self.omitted + 1);
                last.at().diagnostic(last.kind, message)
            }));
        }
        (self.errors, self.warnings)
    }

    /// Returns the errors in file order, and discards the warnings.
    pub(crate) fn into_errors(self) -> Vec<Diagnostic> {
        self.into_errors_and_warnings().0
    }
}
