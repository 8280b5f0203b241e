//! Collects all problems of a file, so that one report shows them all.

use crate::diagnostic::{Diagnostic, Kind, Position};
use crate::schema::AMBIGUOUS_MAP_MESSAGE;

/// Further errors are only counted: nobody reads more, and a bad file must not cost more than a good one.
const MAX_DIAGNOSTICS: usize = 100;

#[derive(Debug, Default)]
pub(crate) struct Diagnostics {
    errors: Vec<Diagnostic>,
    /// Errors beyond [`MAX_DIAGNOSTICS`].
    omitted: usize,
    warnings: Vec<Diagnostic>,
    /// Places where "not enough info" is caused by an unknown key, which is already reported.
    follow_ons: Vec<Position>,
}

impl Diagnostics {
    /// GitHub refuses this, too.
    pub(crate) fn invalid(&mut self, at: Position, message: impl Into<String>) {
        self.add(at.invalid(message));
    }

    /// Troupe does not support this.
    pub(crate) fn unsupported(&mut self, at: Position, message: impl Into<String>) {
        self.add(at.unsupported(message));
    }

    /// The "not enough info" error at this place is caused by another error.
    pub(crate) fn mark_follow_on(&mut self, at: Position) {
        self.follow_ons.push(at);
    }

    /// Removes errors that are caused by others.
    pub(crate) fn remove_follow_ons(&mut self) {
        let places = std::mem::take(&mut self.follow_ons);
        self.errors
            .retain(|one| !(one.message.starts_with(AMBIGUOUS_MAP_MESSAGE) && places.contains(&one.at())));
    }

    /// The file runs, but probably not as intended.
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

    /// True if GitHub refuses the file, too.
    pub(crate) fn any_invalid(&self) -> bool {
        self.errors.iter().any(|one| one.kind == Kind::Invalid)
    }

    /// True if GitHub refuses something between `at` and `end`.
    pub(crate) fn is_invalid_within(&self, at: Position, end: Option<Position>) -> bool {
        let within = |one: &Diagnostic| at <= one.at() && end.is_none_or(|end| one.at() < end);
        self.errors.iter().any(|one| one.kind == Kind::Invalid && within(one))
    }

    /// Errors and warnings, each in file order. Where GitHub refuses a place, other messages about that place
    /// are left out.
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

    /// The errors only, in file order.
    pub(crate) fn into_errors(self) -> Vec<Diagnostic> {
        self.into_errors_and_warnings().0
    }
}
