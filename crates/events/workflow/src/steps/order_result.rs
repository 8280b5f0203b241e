//! The result of an order, and its effects on later steps.

use domain::Outcome;

use super::files;
use crate::budget::{size_of_texts, size_of_variables};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OrderResult {
    /// The exit code, if the process exited normally.
    pub exit_code: Option<i32>,
    /// The signal number, if a signal killed the process.
    pub signal: Option<i32>,
    /// `Skipped` if the order did not run, for example because the job was stopped after the order was
    /// created.
    pub outcome: Outcome,
    pub written: EnvironmentFiles,
    /// The result of a built-in action, which the caller runs without starting a process.
    pub answer: BuiltInResult,
}

/// The contents of the files that a step writes, such as `GITHUB_OUTPUT` and `GITHUB_ENV`.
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

/// The outputs, post-job state and error of a built-in action.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BuiltInResult {
    pub outputs: Vec<(String, String)>,
    pub post: Option<PostState>,
    /// Why the action failed.
    pub why: Option<String>,
}

/// A built-in action's request to run a post-job hook after all steps.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PostState {
    /// If true, the hook runs only if the job succeeded.
    pub on_success: bool,
    /// Data that the action passes to its hook.
    pub state: String,
}

/// The parsed contents of [`EnvironmentFiles`].
#[derive(Debug, Clone, Default)]
pub(super) struct StepEffects {
    pub(super) outputs: Vec<(String, String)>,
    pub(super) env: Vec<(String, String)>,
    pub(super) paths: Vec<String>,
    /// State that the action saves for its later stages, such as its post-job hook.
    pub(super) states: Vec<(String, String)>,
    /// Errors, which fail the step.
    pub(super) errors: Vec<String>,
    /// A warning that the step's summary or state was dropped.
    pub(super) warning: Option<String>,
    /// Whether the step tried to set `NODE_OPTIONS`, which would change how actions run.
    pub(super) has_node_options: bool,
}

impl EnvironmentFiles {
    pub(super) fn convert_from_windows(&mut self) {
        for file in [&mut self.output, &mut self.env, &mut self.path, &mut self.summary, &mut self.state] {
            *file = files::from_windows(file);
        }
    }

    /// Parses the files and adds their contents to `found`, which holds the effects of workflow commands. An
    /// invalid file does not affect the other files.
    pub(super) fn parse_into(&self, mut found: StepEffects) -> StepEffects {
        if found.env.iter().any(|(name, _)| name.is_empty() || name.contains('=')) {
            found.errors.push("set-env: expected the name of a variable".to_owned());
            found.env.clear();
        }
        for name in &self.unreadable {
            let why = format!("{name}: larger than 1 MiB, or not a regular file");
            match *name {
                "GITHUB_STEP_SUMMARY" => found.warning = Some(format!("{why}; the summary is not kept")),
                // Only warn, because nothing but the action's own later stages reads the state.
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

/// How a step ended. The exit code and signal are None if the step ran no process.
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
