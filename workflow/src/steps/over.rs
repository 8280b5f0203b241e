//! What a course is told when an order has ended.

use domain::Outcome;

use super::files;

/// The result of an order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Over {
    /// If the process exited by itself.
    pub exit_code: Option<i32>,
    /// If a signal ended the process.
    pub signal: Option<i32>,
    /// Skipped if it was ordered before the stop of the job was known, or too late.
    pub outcome: Outcome,
    pub written: Written,
    /// For actions that the caller carried out itself.
    pub answer: Answer,
}

/// The contents of the files that a step wrote.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Written {
    pub output: Vec<u8>,
    pub env: Vec<u8>,
    pub path: Vec<u8>,
    pub summary: Vec<u8>,
    pub state: Vec<u8>,
    /// Names of files that could not be read or were too large.
    pub bad: Vec<&'static str>,
}

/// The result of an action that the caller carried out itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Answer {
    pub outputs: Vec<(String, String)>,
    pub post: Option<Post>,
    /// Why the action failed.
    pub why: Option<String>,
}

/// The post-job part of an action, which runs after all steps.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Post {
    /// Run it only if the job succeeded.
    pub on_success: bool,
    /// Passed to the post-job part.
    pub state: String,
}

/// The parsed contents of [`Written`].
#[derive(Debug, Clone, Default)]
pub(super) struct Understood {
    pub(super) outputs: Vec<(String, String)>,
    pub(super) env: Vec<(String, String)>,
    pub(super) paths: Vec<String>,
    /// For the later parts of the same action.
    pub(super) states: Vec<(String, String)>,
    /// Errors, which fail the step.
    pub(super) wrong: Vec<String>,
    /// A warning about what is not kept.
    pub(super) left_out: Option<String>,
    /// Whether the step tried to set `NODE_OPTIONS`, which would change how actions run.
    pub(super) has_node_options: bool,
}

impl Written {
    /// Adds the files to what the commands have set. Valid parts count even if others are invalid.
    pub(super) fn understand(&self, mut found: Understood) -> Understood {
        if found.env.iter().any(|(name, _)| name.is_empty() || name.contains('=')) {
            found.wrong.push("set-env: expected the name of a variable".to_owned());
            found.env.clear();
        }
        for name in &self.bad {
            let why = format!("{name}: larger than 1 MiB, or not a regular file");
            match *name {
                "GITHUB_STEP_SUMMARY" => found.left_out = Some(format!("{why}; the summary is not kept")),
                // Only the later parts of an action read it.
                "GITHUB_STATE" => {
                    found.left_out.get_or_insert(format!("{why}; the state is not kept"));
                }
                _ => found.wrong.push(why),
            }
        }
        match files::pairs(&self.output) {
            Ok(pairs) => found.outputs.extend(pairs),
            Err(why) => found.wrong.push(format!("GITHUB_OUTPUT: {why}")),
        }
        match files::pairs(&self.env) {
            Ok(pairs) => found.env.extend(pairs),
            Err(why) => found.wrong.push(format!("GITHUB_ENV: {why}")),
        }
        match files::pairs(&self.state) {
            Ok(pairs) => found.states.extend(pairs),
            Err(why) => found.wrong.push(format!("GITHUB_STATE: {why}")),
        }
        found.paths.extend(files::paths(&self.path));
        found.paths.retain(|path| !path.is_empty());
        let count = found.env.len();
        found.env.retain(|(name, _)| !name.eq_ignore_ascii_case("NODE_OPTIONS"));
        found.has_node_options = found.env.len() < count;
        found
    }
}
