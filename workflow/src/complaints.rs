//! Collects all problems of a file, so that one report shows them all.

use crate::diagnostic::{At, Diagnostic, Kind};
use crate::schema::UNDECIDED;

/// Further errors are only counted: nobody reads more, and a bad file must not cost more than a good one.
const MAX_COMPLAINTS: usize = 100;

#[derive(Debug, Default)]
pub(crate) struct Complaints {
    refused: Vec<Diagnostic>,
    /// Errors beyond [`MAX_COMPLAINTS`].
    more: usize,
    warnings: Vec<Diagnostic>,
    /// Places where "not enough info" is caused by an unknown key, which is already reported.
    follow_ons: Vec<At>,
}

impl Complaints {
    /// GitHub refuses this, too.
    pub(crate) fn invalid(&mut self, at: At, message: impl Into<String>) {
        self.add(at.invalid(message));
    }

    /// Troupe does not support this.
    pub(crate) fn unsupported(&mut self, at: At, message: impl Into<String>) {
        self.add(at.unsupported(message));
    }

    /// The "not enough info" error at this place is caused by another error.
    pub(crate) fn follows(&mut self, at: At) {
        self.follow_ons.push(at);
    }

    /// Removes errors that are caused by others.
    pub(crate) fn leave_out_follow_ons(&mut self) {
        let places = std::mem::take(&mut self.follow_ons);
        self.refused.retain(|one| !(one.message.starts_with(UNDECIDED) && places.contains(&one.at())));
    }

    /// The file runs, but probably not as intended.
    pub(crate) fn warn(&mut self, at: At, message: impl Into<String>) {
        if self.warnings.len() < MAX_COMPLAINTS {
            self.warnings.push(at.says_of(Kind::Warning, message));
        }
    }

    pub(crate) fn add(&mut self, one: Diagnostic) {
        if self.refused.len() < MAX_COMPLAINTS {
            self.refused.push(one);
        } else {
            self.more += 1;
        }
    }

    /// True if GitHub refuses the file, too.
    pub(crate) fn any_invalid(&self) -> bool {
        self.refused.iter().any(|one| one.kind == Kind::Invalid)
    }

    /// True if GitHub refuses something between `at` and `end`.
    pub(crate) fn is_invalid_within(&self, at: At, end: Option<At>) -> bool {
        let within = |one: &Diagnostic| at <= one.at() && end.is_none_or(|end| one.at() < end);
        self.refused.iter().any(|one| one.kind == Kind::Invalid && within(one))
    }

    /// Errors and warnings, each in file order. Where GitHub refuses a place, other messages about that place
    /// are left out.
    pub(crate) fn all(mut self) -> (Vec<Diagnostic>, Vec<Diagnostic>) {
        let invalid = self.refused.iter().filter(|one| one.kind == Kind::Invalid);
        let places: Vec<_> = invalid.map(Diagnostic::at).collect();
        let matters = |one: &Diagnostic| one.kind == Kind::Invalid || !places.contains(&one.at());
        for found in [&mut self.refused, &mut self.warnings] {
            found.retain(matters);
            found.sort_by_key(Diagnostic::at);
        }
        if self.more > 0 {
            let left_out = self.refused.drain(MAX_COMPLAINTS.min(self.refused.len()) - 1..).next_back();
            self.refused.extend(left_out.map(|last| {
                let message = format!("{} more errors are not shown", self.more + 1);
                last.at().says_of(last.kind, message)
            }));
        }
        (self.refused, self.warnings)
    }

    /// The errors only, in file order.
    pub(crate) fn sorted(self) -> Vec<Diagnostic> {
        self.all().0
    }
}
