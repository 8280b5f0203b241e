//! What an interface offers and what it demands, each a line of text, and what of it breaks programs.
//!
//! An offer may be added and never goes away. A demand may go away, and is added only to what is new: `SUBJECT ! DEMAND`,
//! whose subject is an offer. Of whoever sends something it is demanded to send it so, of whoever reads something to expect it so.

use std::collections::BTreeSet;
use std::fmt::{self, Display};

const DEMAND: &str = " ! ";

/// The lines of one interface.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Facts(BTreeSet<String>);

impl Facts {
    /// Reads what `Display` wrote.
    pub fn read(text: &str) -> Self {
        Self(text.lines().map(str::to_owned).collect())
    }

    pub fn offer(&mut self, what: impl Display) {
        self.0.insert(format!("{what}").replace('\n', "\\n"));
    }

    pub fn demand(&mut self, of: impl Display, what: impl Display) {
        self.0.insert(format!("{of}{DEMAND}{what}").replace('\n', "\\n"));
    }

    /// What programs that rely on these facts would miss now.
    pub fn broken_by(&self, now: &Self) -> Vec<String> {
        let gone = self.0.iter().filter(|line| !line.contains(DEMAND) && !now.has(line));
        let demanded = now.0.iter().filter(|line| {
            line.split_once(DEMAND).is_some_and(|(of, what)| self.0.contains(of) && !self.demands(of, what))
        });
        let gone = gone.map(|line| format!("gone: {line}"));
        gone.chain(demanded.map(|line| format!("demanded now: {line}"))).collect()
    }

    /// An offer holds as it was, or with more: a text where there were some words to choose from, a number where it was whole.
    fn has(&self, offer: &str) -> bool {
        let more = offer.rsplit_once(" takes ").and_then(|(of, what)| match what {
            "integer" => Some(format!("{of} takes number")),
            word if word.starts_with('"') => Some(format!("{of} takes string")),
            _ => None,
        });
        self.0.contains(offer) || more.is_some_and(|more| self.0.contains(&more))
    }

    /// A demand was there before, or one that was harder to meet.
    fn demands(&self, of: &str, what: &str) -> bool {
        if self.0.contains(&format!("{of}{DEMAND}{what}")) {
            return true;
        }
        let Some((kind, now)) = bound(what) else { return false };
        let before = self.0.iter().filter_map(|line| bound(line.strip_prefix(of)?.strip_prefix(DEMAND)?));
        let mut before = before.filter(|(other, _)| *other == kind).map(|(_, number)| number);
        before.any(|before| if kind.starts_with("least") { now <= before } else { now >= before })
    }
}

/// `at most 200 characters` is 200 of the kind `most characters`.
fn bound(demand: &str) -> Option<(String, f64)> {
    match demand.split(' ').collect::<Vec<_>>().as_slice() {
        ["at", side @ ("most" | "least"), number, unit @ ..] => {
            Some((format!("{side} {}", unit.join(" ")), number.parse().ok()?))
        }
        _ => None,
    }
}

impl Display for Facts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|line| writeln!(f, "{line}"))
    }
}
