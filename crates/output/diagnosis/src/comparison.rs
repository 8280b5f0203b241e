//! Finds the cause of a failure among the lines that the step did not print when it last succeeded.

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hasher};
use std::ops::RangeInclusive;

use crate::Ranking;
use crate::evidence::Evidence;
use crate::keywords::with_plain_head;

const MAX_GAP_LINES: u64 = 3;
/// If more places in the output are new, being new says nothing.
const MAX_GROUPS: usize = 3;

/// The lines of a step that has succeeded.
#[derive(Debug, Default)]
pub struct UsualOutput(HashSet<u64>);

impl UsualOutput {
    pub fn push(&mut self, line: &[u8]) {
        self.0.insert(with_plain_head(line, shape));
    }
}

/// Takes the lines of the failed step in order.
#[derive(Debug)]
pub struct Comparison {
    usual: UsualOutput,
    ranking: Ranking,
    /// The last lines that are new, and close to each other.
    last_group: Option<RangeInclusive<u64>>,
    groups: usize,
}

impl Comparison {
    #[must_use]
    pub fn new(usual: UsualOutput) -> Self {
        Self { usual, ranking: Ranking::default(), last_group: None, groups: 0 }
    }

    pub fn push(&mut self, number: u64, line: &[u8]) {
        with_plain_head(line, |text| {
            let is_new = !self.usual.0.contains(&shape(text));
            let evidence = self.ranking.push_text(number, text, is_new);
            if !is_new || !text.contains(char::is_alphanumeric) {
                return;
            }
            match &mut self.last_group {
                Some(group) if number.saturating_sub(*group.end()) <= MAX_GAP_LINES => {
                    *group = *group.start()..=number
                }
                _ if evidence.is_some_and(|evidence| evidence < Evidence::Complaint) => {}
                group => {
                    *group = Some(number..=number);
                    self.groups += 1;
                }
            }
        });
    }

    /// Returns the number of the line that best explains the failure. None if no line stands out.
    #[must_use]
    pub fn best(&self) -> Option<u64> {
        let group = self.last_group.as_ref().filter(|_| self.groups <= MAX_GROUPS);
        self.ranking.best().or(group.map(|group| *group.start()))
    }
}

/// Returns a hash that is the same for lines that differ only in times, counts, versions and ids.
fn shape(text: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    for word in text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()) {
        hasher.write(if word.contains(|c: char| c.is_ascii_digit()) { b"0" } else { word.as_bytes() });
        hasher.write_u8(b' ');
    }
    hasher.finish()
}
