//! Answers "is this failure mine?" for a whole run, from the kinds of its failures. Pure.

use std::collections::BTreeSet;

use api::dto::FailureKindView;
use maud::{Markup, html};

/// The kind that most needs the author's attention comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    New,
    Unknown,
    /// The base fails in the same place, but with another message.
    UnlikeBase,
    Base,
    Flaky,
    Machine,
}

impl Kind {
    pub(super) fn from_view(view: Option<&FailureKindView>) -> Self {
        match view.map(|view| view.name.as_str()) {
            Some("new") => Self::New,
            Some("base") if view.is_some_and(|view| view.has_other_message) => Self::UnlikeBase,
            Some("base") => Self::Base,
            Some("flaky") => Self::Flaky,
            Some("machine") => Self::Machine,
            _ => Self::Unknown,
        }
    }

    fn describe(self, base: &str) -> String {
        match self {
            Self::New => "new in this change".to_owned(),
            Self::Unknown => "of unknown origin".to_owned(),
            Self::UnlikeBase => format!("broken on {base} too, but with another error"),
            Self::Base => format!("already broken on {base}"),
            Self::Flaky => "flaky".to_owned(),
            Self::Machine => "a machine's fault".to_owned(),
        }
    }
}

pub(super) struct Answer {
    /// The CSS class of its colour.
    pub(super) tone: &'static str,
    pub(super) words: Markup,
}

/// Clears the change only if every failure has another explanation. `base` names the base branch.
pub(super) fn answer(kinds: &BTreeSet<Kind>, base: &str) -> Answer {
    let (tone, answer) = match kinds.first() {
        Some(Kind::New) => ("failed", "Probably yours"),
        Some(Kind::Unknown | Kind::UnlikeBase) | None => ("waiting", "May be yours"),
        Some(Kind::Base | Kind::Flaky | Kind::Machine) => ("held", "Probably not yours"),
    };
    let partly = if kinds.len() > 1 { "partly " } else { "" };
    let reasons = Vec::from_iter(kinds.iter().map(|kind| format!("{partly}{}", kind.describe(base))));
    Answer { tone, words: html! { (answer) ": " span { (reasons.join(", ")) } } }
}
