//! The files through which a step passes outputs, variables and state to the node.

/// Maximum size of one of [`COMMAND_FILES`], in bytes.
pub const MAX_FILE: usize = 1024 * 1024;

/// The command files through which a step sets outputs and other state, each with the environment variable
/// that holds its path.
pub const COMMAND_FILES: [(&str, &str); 5] = [
    ("output", "GITHUB_OUTPUT"),
    ("env", "GITHUB_ENV"),
    ("path", "GITHUB_PATH"),
    ("summary", "GITHUB_STEP_SUMMARY"),
    ("state", "GITHUB_STATE"),
];

/// Returns the variables for the [`COMMAND_FILES`] of a step with this environment, each with its file's name. A
/// workflow for Gitea or Forgejo also has them under that forge's name.
#[must_use]
pub fn command_file_variables(env: &[(String, String)]) -> Vec<(String, &'static str)> {
    let is_for = |forge: &&str| env.iter().any(|(name, _)| name.strip_suffix("_ACTIONS") == Some(forge));
    let mut all = Vec::from(COMMAND_FILES.map(|(file, variable)| (variable.to_owned(), file)));
    for forge in ["GITEA", "FORGEJO"].into_iter().filter(is_for) {
        let aliases = COMMAND_FILES.map(|(file, variable)| (variable.replace("GITHUB", forge), file));
        all.extend(aliases.into_iter().filter(|(alias, _)| env.iter().all(|(name, _)| name != alias)));
    }
    all
}
