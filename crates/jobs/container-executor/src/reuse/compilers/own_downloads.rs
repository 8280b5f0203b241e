//! Recognizes the steps with which a workflow caches or creates a directory that the init would fill.
//!
//! Releases and forks restore the job's own cache, so it must not get the files of earlier commits.

use std::path::Path;

use domain::{Action, BuiltinAction};

const NPM: &str = "npm-downloads";
pub const PNPM: &str = "pnpm-downloads";
pub const PIP: &str = "pip-downloads";
const MAVEN: &str = "maven-downloads";
const GRADLE: &str = "gradle-downloads";
/// Tells the init that `setup-node` caches npm's directory if `package.json` names a package manager.
pub const AUTOMATIC_NPM_CACHE: &str = "automatic-npm-cache";

/// Each tool with its directory in the home, and the variables that move it.
pub const DIRECTORIES: [(&str, &str, &[&str]); 8] = [
    ("go", ".cache/go-build", &["xdg_cache_home"]),
    ("cargo-downloads", ".cargo/registry", &["cargo_home"]),
    ("go-downloads", "go/pkg/mod", &["gomodcache", "gopath"]),
    (MAVEN, ".m2/repository", &[]),
    (GRADLE, ".gradle", &["gradle_user_home"]),
    (NPM, ".npm", &[]),
    (PNPM, ".local/share/pnpm", &["pnpm_home", "xdg_data_home"]),
    (PIP, ".cache/pip", &["xdg_cache_home"]),
];
const HOMES: [&str; 5] = ["~", "$home", "${home}", "/root", "/github/home"];

/// Returns the tools whose directories the action may keep. `text` is the whole job's, in small letters.
///
/// `Action::cached_tools` must not name these, because the state machine and the snapshots take its answer for a cache of
/// compiled files.
pub(super) fn cached_by(action: &Action, text: &str) -> Vec<&'static str> {
    match action {
        Action::Composite { steps, .. } => {
            steps.iter().flat_map(|step| cached_by(&step.action, text)).collect()
        }
        Action::Native {
            what: BuiltinAction::Cache | BuiltinAction::CacheRestore | BuiltinAction::CacheSave,
            with,
            ..
        } => tools_of_cache(input(with, "path"), text),
        // Other vendors' actions have the inputs of `actions/cache`.
        Action::Program(program)
            if ["path", "key"].iter().all(|name| !input(&program.inputs, name).is_empty()) =>
        {
            tools_of_cache(input(&program.inputs, "path"), text)
        }
        Action::Program(program) => match &program.source {
            Some(source) => tools_of_action(&source.repository, &source.git_ref, &program.inputs),
            None => Vec::new(),
        },
        _ => Vec::new(),
    }
}

/// Returns the tools at whose directories a command would act differently if the init had created them.
pub(super) fn created_by(text: &str) -> Vec<&'static str> {
    let mut tools = Vec::new();
    for command in text.split(['\n', ';', '&', '|']) {
        let words: Vec<&str> = command.split([' ', '\t', '(', ')']).collect();
        let has = |names: &[&str]| words.iter().any(|word| names.contains(word));
        if has(&["ln", "mv"]) || has(&["mkdir"]) && !has(&["-p", "--parents"]) {
            let folders = words.iter().copied().filter_map(below_home).filter(|folder| !folder.is_empty());
            tools.extend(folders.flat_map(tools_at));
        }
    }
    tools
}

fn input<'a>(inputs: &'a [(String, String)], name: &str) -> &'a str {
    inputs.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map_or("", |(_, value)| value.trim())
}

/// A directory that the job moves may be in any of its caches.
pub fn tools_of_cache(paths: &str, text: &str) -> Vec<&'static str> {
    let is_mentioned = |name: &&str| text.contains(name);
    let moved = DIRECTORIES.iter().filter(|(_, _, variables)| variables.iter().any(is_mentioned));
    let mut tools: Vec<_> = moved.map(|(tool, ..)| *tool).collect();

    for path in paths.to_ascii_lowercase().lines() {
        tools.extend(tool_named_in(path));
        tools.extend(below_home(path.trim()).into_iter().flat_map(tools_at));
    }
    tools
}

fn tool_named_in(path: &str) -> Option<&'static str> {
    path.split(|letter: char| !letter.is_ascii_alphanumeric()).find_map(|word| match word {
        "npm" => Some(NPM),
        "pnpm" => Some(PNPM),
        "pip" => Some(PIP),
        _ => None,
    })
}

/// Returns the path within the home, up to its first pattern or variable. An expression at its start may be the home.
fn below_home(path: &str) -> Option<&str> {
    let below = match path.strip_prefix("/home/") {
        Some(with_user) => with_user.split_once('/').map_or("", |(_, below)| below),
        None if path.starts_with("${{") => path.rsplit("}}").next()?,
        None => HOMES.into_iter().find_map(|home| path.strip_prefix(home))?,
    };
    Some(below.split(['*', '$']).next()?.trim_start_matches('/').trim_end_matches(['/', '.']))
}

/// Returns the tools whose directories are in a folder of the home, or hold it.
fn tools_at(folder: &str) -> Vec<&'static str> {
    let overlaps = |own: &str| Path::new(own).starts_with(folder) || Path::new(folder).starts_with(own);
    DIRECTORIES.iter().filter(|(_, own, _)| overlaps(own)).map(|(tool, ..)| *tool).collect()
}

pub fn tools_of_action(repository: &str, git_ref: &str, inputs: &[(String, String)]) -> Vec<&'static str> {
    let name = repository.rsplit('/').next().unwrap_or_default().to_ascii_lowercase();
    let cache = input(inputs, "cache");
    let is_computed = cache.contains("${{");
    let is_automatic = !matches!(input(inputs, "package-manager-cache"), "" | "false");

    match name.as_str() {
        "setup-node" if is_computed => vec![NPM, PNPM],
        "setup-node" if cache == "npm" => vec![NPM],
        "setup-node" if cache == "pnpm" => vec![PNPM],
        "setup-node" if cache.is_empty() && is_automatic => automatic_caches(git_ref),
        "action-setup" if is_computed || cache == "true" => vec![PNPM],
        "setup-python" if is_computed || cache == "pip" => vec![PIP],
        "setup-java" if is_computed => vec![MAVEN, GRADLE],
        _ => Vec::new(),
    }
}

/// Version 5 of `setup-node` also caches pnpm's store. A commit or a branch may be that version.
fn automatic_caches(git_ref: &str) -> Vec<&'static str> {
    let major = git_ref.strip_prefix('v').and_then(|version| version.split('.').next()?.parse::<u32>().ok());
    if major > Some(5) { vec![AUTOMATIC_NPM_CACHE] } else { vec![AUTOMATIC_NPM_CACHE, PNPM] }
}
