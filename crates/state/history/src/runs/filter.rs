//! The filters of a list of runs, as a test of one run and as conditions for the index. A test keeps both the same.

use std::ops::RangeInclusive;

use domain::{Outcome, Run, Timestamp};

use super::sql::{Conditions, number, text};

/// Empty strings and lists match every run.
#[derive(Debug, Clone, Default)]
pub struct RunFilter {
    pub outcome: Option<&'static str>,
    pub event: Option<&'static str>,
    pub number: Option<u64>,
    pub pull_request: Option<u64>,
    pub created: Option<RangeInclusive<Timestamp>>,
    pub branch: String,
    // The remaining fields are in lower case.
    /// The beginning of the commit, in hexadecimal digits.
    pub commit: String,
    pub workflow: String,
    pub senders: Vec<String>,
}

impl RunFilter {
    #[must_use]
    pub fn passes(&self, run: &Run) -> bool {
        let event = &run.event;
        self.number.is_none_or(|number| run.number == number)
            && self.outcome.is_none_or(|name| outcome_name(run) == name)
            && self.event.is_none_or(|name| event.kind.as_str() == name)
            && event.commit.starts_with(&self.commit)
            && self.has_branch(run)
            && !(event.is_trial() && self.leaves_out_trials())
            && (self.senders.is_empty() || self.has_sender(run))
            && (self.workflow.is_empty() || run.is_of_workflow(&self.workflow))
            && self.pull_request.is_none_or(|number| pull_request_number(run) == Some(number))
            && self.created.as_ref().is_none_or(|times| times.contains(&run.created_at))
    }

    /// A program that looks for the last build of a branch must not find somebody's experiment.
    fn leaves_out_trials(&self) -> bool {
        self.event.is_some() || !self.branch.is_empty()
    }

    fn has_branch(&self, run: &Run) -> bool {
        let git_ref = &run.event.git_ref;
        ["", git_ref, short_ref(git_ref)].contains(&self.branch.as_str())
            || pull_request_branch(run) == self.branch
    }

    fn has_sender(&self, run: &Run) -> bool {
        let is_wanted = |name: &str| self.senders.contains(&name.to_lowercase());
        is_wanted(&run.event.sender) || run.rerun_by.as_deref().is_some_and(is_wanted)
    }

    pub(super) fn add_to(&self, conditions: &mut Conditions) {
        if let Some(wanted) = self.number {
            conditions.add("number = ?", [number(wanted)]);
        }
        if let Some(wanted) = self.pull_request {
            conditions.add("pull_request = ?", [number(wanted)]);
        }
        if let Some(times) = &self.created {
            conditions.add("created_at BETWEEN ? AND ?", [number(times.start().0), number(times.end().0)]);
        }
        if let Some(name) = self.outcome {
            conditions.add("outcome = ?", [text(name)]);
        }
        if let Some(name) = self.event {
            conditions.add("event = ?", [text(name)]);
        }
        if !self.commit.is_empty() {
            // `g` follows the last hexadecimal digit.
            conditions
                .add("head >= ? AND head < ?", [text(&self.commit), text(&format!("{}g", self.commit))]);
        }
        if !self.branch.is_empty() {
            let names =
                ["", "", "refs/heads/", "refs/tags/"].map(|prefix| text(&format!("{prefix}{}", self.branch)));
            conditions.add("pull_branch = ? OR git_ref IN (?, ?, ?)", names);
        }
        if self.leaves_out_trials() {
            conditions.add("NOT is_trial", []);
        }
        if !self.senders.is_empty() {
            let list = vec!["?"; self.senders.len()].join(", ");
            let names = self.senders.iter().chain(&self.senders).map(|name| text(name));
            conditions.add(&format!("sender_key IN ({list}) OR rerun_by_key IN ({list})"), names);
        }
        if !self.workflow.is_empty() {
            conditions.add(
                "name_key = ? OR path_key = ? OR file_key = ?",
                [&self.workflow; 3].map(|name| text(name)),
            );
        }
    }
}

pub(super) fn outcome_name(run: &Run) -> &'static str {
    run.outcome.map_or("open", Outcome::as_str)
}

/// Returns the number of the pull request that a run belongs to.
#[must_use]
pub fn pull_request_number(run: &Run) -> Option<u64> {
    // The events of early releases have the number only in their ref.
    run.event
        .pull_request()
        .map(|pull_request| pull_request.number)
        .or_else(|| domain::pull_request_in_ref(&run.event.git_ref))
}

pub(super) fn pull_request_branch(run: &Run) -> &str {
    run.event.pull_request().map_or("", |pull_request| &pull_request.branch)
}

pub(super) fn short_ref(full: &str) -> &str {
    full.strip_prefix("refs/heads/").or_else(|| full.strip_prefix("refs/tags/")).unwrap_or(full)
}

pub(super) fn file_name(path: &str) -> &str {
    path.rsplit_once('/').map_or(path, |(_, name)| name)
}
