//! Why an attempt has failed, as far as its log and its test reports show.

use diagnosis::{FailedTest, Line};
use domain::TestFailure;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::failure_kinds::FailureKindView;

/// Why an attempt has failed. All fields are empty if it has not.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FailureView {
    /// Number of the step that failed the attempt, from 1; null if it failed outside of its steps.
    pub step: Option<u16>,
    /// Display name of that step.
    pub step_name: Option<String>,
    /// Its script as the workflow file has it; null for an action.
    pub script: Option<String>,
    /// Where the failure comes from; missing if failed tests explain it, because each of them has its own kind.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<FailureKindView>,
    /// The first 100 tests that its test reports list as failed, or else its output. Those that also fail on the base
    /// branch come last.
    pub tests: Vec<FailedTestView>,
    /// True if more tests may have failed than are listed.
    pub has_more_tests: bool,
    /// True if the tests failed in an earlier step, so that `output` has the cause.
    pub tests_are_earlier: bool,
    /// Number of the log line that most likely explains the failure.
    pub log_line: Option<u64>,
    /// True if no line stands out, so that `log_line` is only the step's last line.
    pub is_unsure: bool,
    /// Up to 30 lines around that line.
    pub output: Vec<LineView>,
}

/// A test that its runner reports as failed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FailedTestView {
    /// Name of the test, as its runner prints it.
    pub name: String,
    /// Up to three lines that say why it failed; empty if the output has none.
    pub message: String,
    /// Source file in which it failed, as its runner prints it.
    pub file: Option<String>,
    /// The same file relative to the repository; null if that is unknown.
    pub path: Option<String>,
    /// Line in that file.
    pub line: Option<u32>,
    /// Number of the log line with the message, or else with the result line; null for a test from a report.
    pub log_line: Option<u64>,
    /// Up to 30 lines of what the runner printed about it; empty for a test from a report.
    pub output: Vec<LineView>,
    /// Up to 30 lines of what a report says about it; empty for a test from the log.
    pub details: String,
    /// True if the test has also passed on this commit.
    pub flaky: bool,
    /// How the test last ended on the base branch; null if that is unknown.
    pub base: Option<BaseResultView>,
    /// Where the failure comes from; missing for an ad hoc job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<FailureKindView>,
}

/// How a test last ended on the target branch of a pull request, or else on the default branch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BaseResultView {
    /// Name of the branch.
    pub branch: String,
    /// The oldest commit of the branch since which the test has always failed; null if it did not fail there last.
    pub failing_since: Option<String>,
    /// True if no earlier run says how the test ended, so that it may have failed for longer.
    pub may_be_older: bool,
}

impl FailedTestView {
    /// Returns the file and the line, for people.
    #[must_use]
    pub fn location(&self) -> Option<String> {
        Some(format!("{}:{}", self.path.as_ref().or(self.file.as_ref())?, self.line?))
    }

    /// Returns a few words for people on whether the failure is new; `None` if that is unknown.
    #[must_use]
    pub fn describe_history(&self) -> Option<String> {
        let kind = self.kind.as_ref()?;
        // Without a result of the base commit, the branch's last result is the best hint.
        let last = self.base.as_ref().filter(|_| kind.missing.is_some()).map(|base| {
            let ended = if base.failing_since.is_some() { "failed" } else { "did not fail" };
            format!("; it {ended} in the last run of {}", base.branch)
        });
        Some(format!("{}{}", kind.description, last.unwrap_or_default()))
    }
}

/// A line of a log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LineView {
    /// Number of the line in the log, from 1.
    pub number: u64,
    /// Its first 400 characters, without escape sequences.
    pub text: String,
}

impl From<Line> for LineView {
    fn from(Line { number, text }: Line) -> Self {
        Self { number, text }
    }
}

impl From<FailedTest> for FailedTestView {
    fn from(FailedTest { name, message, location, log_line, output }: FailedTest) -> Self {
        let (file, line) = location.unzip();
        let output = output.into_iter().map(LineView::from).collect();
        Self { name, message, file, line, log_line: Some(log_line), output, ..Self::default() }
    }
}

impl From<TestFailure> for FailedTestView {
    fn from(TestFailure { name, message, location, details }: TestFailure) -> Self {
        let (file, line) = location.unzip();
        Self { name, message, file, line, details, ..Self::default() }
    }
}
