//! The result of an order, and its effects on later steps.

use domain::Outcome;

use super::files;
use crate::budget::{size_of_texts, size_of_variables};

/// The result of an order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OrderResult {
    /// If the process exited by itself.
    pub exit_code: Option<i32>,
    /// If a signal ended the process.
    pub signal: Option<i32>,
    /// Skipped if it was ordered before the stop of the job was known, or too late.
    pub outcome: Outcome,
    pub written: EnvironmentFiles,
    /// For actions that the caller carried out itself.
    pub answer: BuiltInResult,
}

/// The contents of the files that a step wrote.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EnvironmentFiles {
    pub output: Vec<u8>,
    pub env: Vec<u8>,
    pub path: Vec<u8>,
    pub summary: Vec<u8>,
    pub state: Vec<u8>,
    /// Names of files that could not be read or were too large.
    pub unreadable: Vec<&'static str>,
}

/// The result of an action that the caller carried out itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BuiltInResult {
    pub outputs: Vec<(String, String)>,
    pub post: Option<PostState>,
    /// Why the action failed.
    pub why: Option<String>,
}

/// The post-job part of an action, which runs after all steps.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PostState {
    /// Run it only if the job succeeded.
    pub on_success: bool,
    /// Passed to the post-job part.
    pub state: String,
}

/// The parsed contents of [`EnvironmentFiles`].
#[derive(Debug, Clone, Default)]
pub(super) struct StepEffects {
    pub(super) outputs: Vec<(String, String)>,
    pub(super) env: Vec<(String, String)>,
    pub(super) paths: Vec<String>,
    /// For the later parts of the same action.
    pub(super) states: Vec<(String, String)>,
    /// Errors, which fail the step.
    pub(super) errors: Vec<String>,
    /// A warning about what is not kept.
    pub(super) warning: Option<String>,
    /// Whether the step tried to set `NODE_OPTIONS`, which would change how actions run.
    pub(super) has_node_options: bool,
}

impl EnvironmentFiles {
    /// Adds the files to what the commands have set. Valid parts count even if others are invalid.
    pub(super) fn parse_into(&self, mut found: StepEffects) -> StepEffects {
        if found.env.iter().any(|(name, _)| name.is_empty() || name.contains('=')) {
            found.errors.push("set-env: expected the name of a variable".to_owned());
            found.env.clear();
        }
        for name in &self.unreadable {
            let why = format!("{name}: larger than 1 MiB, or not a regular file");
            match *name {
                "GITHUB_STEP_SUMMARY" => found.warning = Some(format!("{why}; the summary is not kept")),
                // Only the later parts of an action read it.
                "GITHUB_STATE" => {
                    found.warning.get_or_insert(format!("{why}; the state is not kept"));
                }
                _ => found.errors.push(why),
            }
        }
        match files::parse_pairs(&self.output) {
            Ok(pairs) => found.outputs.extend(pairs),
            Err(why) => found.errors.push(format!("GITHUB_OUTPUT: {why}")),
        }
        match files::parse_pairs(&self.env) {
            Ok(pairs) => found.env.extend(pairs),
            Err(why) => found.errors.push(format!("GITHUB_ENV: {why}")),
        }
        match files::parse_pairs(&self.state) {
            Ok(pairs) => found.states.extend(pairs),
            Err(why) => found.errors.push(format!("GITHUB_STATE: {why}")),
        }
        found.paths.extend(files::parse_paths(&self.path));
        found.paths.retain(|path| !path.is_empty());
        let count = found.env.len();
        found.env.retain(|(name, _)| !name.eq_ignore_ascii_case("NODE_OPTIONS"));
        found.has_node_options = found.env.len() < count;
        found
    }
}

impl StepEffects {
    /// Approximate memory use in bytes.
    pub(super) fn size(&self) -> usize {
        let variables = [&self.outputs, &self.env, &self.states];
        variables.into_iter().map(|one| size_of_variables(one)).sum::<usize>() + size_of_texts(&self.paths)
    }
}

/// How a step ended. Code and signal are None unless it ran a process.
#[derive(Debug, Clone, Copy)]
pub(super) struct StepExit {
    pub(super) exit_code: Option<i32>,
    pub(super) signal: Option<i32>,
    pub(super) outcome: Outcome,
}

impl From<Outcome> for StepExit {
    fn from(outcome: Outcome) -> Self {
        Self { exit_code: None, signal: None, outcome }
    }
}
