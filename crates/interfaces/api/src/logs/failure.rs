//! Finds where in its log an attempt has failed, and which of its tests.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use diagnosis::{Comparison, FailedTests, UsualOutput};
use domain::{Outcome, StepSpec};
use storage::logs::Section;

use super::outlined::LogWithOutline;
use crate::test_results::{self, FailedTestList, JobFailure};

/// The node with the earlier log may be down.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(1);
/// Of a longer step, only the end is compared.
const MAX_COMPARED_LINES: u64 = 50_000;

impl LogWithOutline<'_> {
    /// Returns how the attempt has failed. A kept attempt has no outcome yet, but its steps have.
    fn failed_outcome(&self) -> Option<Outcome> {
        let of_step =
            || self.step_outcome(domain::decisive_step(&self.specs, |step| self.step_outcome(step))?);
        let outcome = self.attempt.outcome.or_else(|| self.is_kept.then(of_step)?);
        outcome.filter(|outcome| outcome.is_failure())
    }

    /// Returns the step that failed the attempt.
    #[must_use]
    pub fn failed_step(&self) -> Option<usize> {
        self.failed_outcome()?;
        domain::decisive_step(&self.specs, |step| self.step_outcome(step))
    }

    /// Returns the later steps that would have failed the attempt too, such as those with `if: always()`.
    pub fn later_failed_steps(&self) -> impl Iterator<Item = usize> {
        let start = self.failed_step().map_or(self.specs.len(), |step| step + 1);
        (start..self.specs.len()).filter(|step| {
            self.step_outcome(*step).is_some_and(Outcome::is_failure)
                && self.specs[*step].continue_on_error != "true"
        })
    }

    /// Returns the section in which the attempt failed. None if it did not fail, or the section has no lines.
    fn failed_section(&self) -> Option<&Section> {
        self.failed_outcome()?;
        let last = || self.outline.sections.iter().rfind(|section| !section.lines.is_empty());
        self.failed_step()
            .and_then(|step| self.section(step))
            .or_else(last)
            .filter(|section| !section.lines.is_empty())
    }

    /// Finds the line that best explains the failure. If the same step has succeeded before, what it printed then does not
    /// count.
    pub async fn cause(&self) -> Option<Cause<'_>> {
        let section = self.failed_section()?;
        // The errors of an attempt that timed out or was lost did not end it.
        let line = match self.failed_outcome()? {
            Outcome::Failed if section.has_reported_error() => section.first_error(),
            Outcome::Failed => {
                let compared =
                    tokio::time::timeout(COMPARISON_TIMEOUT, self.compare_with_last_success(section)).await;
                compared
                    .ok()
                    .and_then(Result::ok)
                    .flatten()
                    .map_or(section.guessed_error, |compared| compared.best())
            }
            _ => None,
        };
        Some(Cause { section, line })
    }

    /// Returns None if there is nothing to compare with.
    async fn compare_with_last_success(&self, section: &Section) -> io::Result<Option<Comparison>> {
        let (lines, Some(step)) = (last_lines(section), section.step.map(usize::from)) else {
            return Ok(None);
        };
        let earlier = self.queries.last_success_with_log(self.api, self.id.job).await;
        let Some((id, queries)) =
            earlier.filter(|_| section.guessed_error.is_none_or(|line| lines.contains(&line)))
        else {
            return Ok(None);
        };
        let success = LogWithOutline::open(self.api, &queries, id).await?;
        let is_same = |other: &StepSpec| {
            self.specs.get(step).is_some_and(|own| {
                own.action == other.action || !own.name.is_empty() && own.name == other.name
            })
        };
        let same_steps = success
            .specs
            .iter()
            .enumerate()
            .filter(|(at, spec)| is_same(spec) && success.step_outcome(*at) == Some(Outcome::Succeeded));
        let Some((same, _)) = same_steps.min_by_key(|(at, _)| at.abs_diff(step)) else { return Ok(None) };
        let usual = success
            .collect(success.section(same).map(last_lines).unwrap_or_default(), UsualOutput::default())
            .await?;
        self.collect(lines, Comparison::new(usual)).await.map(Some)
    }

    /// Returns the failed tests of the attempt's reports, or else those that the failed step's output names.
    pub async fn failed_tests(&self) -> io::Result<FailedTestList> {
        let in_log = match self.failed_section() {
            Some(section) => self.storage.failed_tests(self.stored_as, &self.outline, section).await?,
            None => FailedTests::default(),
        };
        let failure = self.failed_outcome().map(|outcome| JobFailure { outcome, step: self.failed_step() });
        let mut list = test_results::failed_tests(self.api, self.queries, self.id, in_log, failure).await;
        let directory =
            self.failed_step().filter(|_| !list.are_earlier).map(|step| self.working_directory(step));
        for test in &mut list.tests {
            test.path = test.file.as_deref().and_then(|file| path_in_repository(directory, file));
        }
        Ok(list)
    }

    /// Like [`Self::cause`], but prefers the message of the first failed test.
    pub async fn cause_among(&self, tests: &FailedTestList) -> Option<Cause<'_>> {
        match tests.log_line.filter(|_| self.failed_outcome() == Some(Outcome::Failed)) {
            Some(line) => Some(Cause { section: self.failed_section()?, line: Some(line) }),
            None => self.cause().await,
        }
    }
}

/// Where in its log an attempt has failed.
#[derive(Clone, Copy)]
pub struct Cause<'a> {
    section: &'a Section,
    /// None if no line stands out.
    pub line: Option<u64>,
}

impl Cause<'_> {
    /// Returns the line to show: the cause, or else the last.
    #[must_use]
    pub fn anchor(&self) -> u64 {
        self.line.unwrap_or(self.section.lines.end - 1)
    }

    /// Returns up to `count` lines around the anchor. More follow it than precede it, because the explanation usually follows.
    #[must_use]
    pub fn lines(&self, count: u64) -> Range<u64> {
        let end = self.section.lines.end.min(self.anchor() + count - count / 3);
        self.section.lines.start.max(end.saturating_sub(count))..end
    }
}

fn last_lines(section: &Section) -> Range<u64> {
    section.lines.start.max(section.lines.end.saturating_sub(MAX_COMPARED_LINES))..section.lines.end
}

/// Finds the file that a test runner means, if it ran in `directory` of a checkout in the workspace.
#[doc(hidden)]
pub fn path_in_repository(directory: Option<&str>, file: &str) -> Option<String> {
    if let Some(rest) = file.strip_prefix("/home/runner/work/") {
        return rest.splitn(3, '/').nth(2).map(str::to_owned);
    }
    if file.starts_with('/') {
        return file.strip_prefix("/workspace/").map(str::to_owned);
    }
    // Some runners print only the file's name, which may be in any directory.
    let directory = directory.filter(|directory| file.contains('/') && !directory.contains("${{"))?;
    Some(Path::new(directory).join(file).to_str()?.to_owned())
}
