//! Recognizes the steps with which a workflow caches the directories of Go, Cargo, Maven or Gradle itself.

use crate::{Action, BuiltinAction};

impl Action {
    /// Returns the tools whose directories the action keeps itself.
    #[must_use]
    pub fn cached_tools(&self) -> Vec<&'static str> {
        match self {
            Self::Composite { steps, .. } => {
                steps.iter().flat_map(|step| step.action.cached_tools()).collect()
            }
            Self::Native {
                what: BuiltinAction::Cache | BuiltinAction::CacheRestore | BuiltinAction::CacheSave,
                with,
                ..
            } => input(with, "path").lines().filter_map(tool_of_path).collect(),
            Self::Program(program) => {
                let repository = program.source.as_ref().map_or("", |source| source.repository.as_str());
                Vec::from_iter(tool_of_action(repository, input(&program.inputs, "cache")))
            }
            _ => Vec::new(),
        }
    }
}

fn input<'a>(inputs: &'a [(String, String)], name: &str) -> &'a str {
    inputs.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map_or("", |(_, value)| value.trim())
}

fn tool_of_path(path: &str) -> Option<&'static str> {
    let path = path.trim().trim_end_matches(['/', '*']);
    if path.split('/').any(|part| part == "target") {
        Some("cargo")
    } else {
        path.ends_with("/.cache").then_some("go")
    }
}

/// `cache` is the input of that name, with the action's default filled in.
pub fn tool_of_action(repository: &str, cache: &str) -> Option<&'static str> {
    match repository.rsplit('/').next()?.to_ascii_lowercase().as_str() {
        "rust-cache" => Some("cargo"),
        "setup-go" if !cache.is_empty() && !cache.eq_ignore_ascii_case("false") => Some("go"),
        "setup-java" if cache == "maven" => Some("maven-downloads"),
        "setup-java" if cache == "gradle" => Some("gradle-downloads"),
        _ => None,
    }
}
