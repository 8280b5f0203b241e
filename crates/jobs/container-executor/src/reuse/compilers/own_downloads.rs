//! Recognizes the steps with which a workflow caches the downloads of npm, pnpm or pip itself.

use domain::{Action, BuiltinAction};

const NPM: &str = "npm-downloads";
const PNPM: &str = "pnpm-downloads";
const PIP: &str = "pip-downloads";

/// Returns the tools whose downloads the action keeps. `Action::cached_tools` must not name these, because the state
/// machine and the snapshots take its answer for a cache of compiled files.
pub(super) fn cached_by(action: &Action) -> Vec<&'static str> {
    match action {
        Action::Composite { steps, .. } => steps.iter().flat_map(|step| cached_by(&step.action)).collect(),
        Action::Native {
            what: BuiltinAction::Cache | BuiltinAction::CacheRestore | BuiltinAction::CacheSave,
            with,
            ..
        } => input(with, "path").lines().filter_map(tool_of_path).collect(),
        Action::Program(program) => {
            let repository = program.source.as_ref().map_or("", |source| source.repository.as_str());
            tool_of_action(repository, input(&program.inputs, "cache")).into_iter().collect()
        }
        _ => Vec::new(),
    }
}

fn input<'a>(inputs: &'a [(String, String)], name: &str) -> &'a str {
    inputs.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map_or("", |(_, value)| value.trim())
}

fn tool_of_path(path: &str) -> Option<&'static str> {
    path.split(|letter: char| !letter.is_ascii_alphanumeric()).find_map(|word| match word {
        "npm" => Some(NPM),
        "pnpm" => Some(PNPM),
        "pip" => Some(PIP),
        _ => None,
    })
}

/// `cache` is the input of that name.
fn tool_of_action(repository: &str, cache: &str) -> Option<&'static str> {
    match (repository.rsplit('/').next()?.to_ascii_lowercase().as_str(), cache) {
        ("setup-node", "npm") => Some(NPM),
        ("setup-node", "pnpm") | ("action-setup", "true") => Some(PNPM),
        ("setup-python", "pip") => Some(PIP),
        _ => None,
    }
}
