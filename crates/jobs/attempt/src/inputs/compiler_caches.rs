//! Chooses the compilers that a job's init connects to the build cache (docs/reference/caches.md).

use cluster_state::JobView;
use domain::{Event, EventKind, JobId, JobSpec, Resource, StepSpec};

use shortcuts::Shortcut;

/// Each tool with the words by which a job shows that it caches it in its own way. Bazel's sandbox breaks ccache.
/// Turborepo's keys omit a `.env` file that a step writes.
const COMPILERS: [(&str, &[&str]); 10] = [
    ("go", &["gocache", "go-build"]),
    ("cargo", &["sccache", "rustc_wrapper"]),
    ("cc", &["ccache", "bazel"]),
    ("gradle", &["build-cache", "/.gradle"]),
    ("bazel", &["remote_cache", "remote_executor", "disk_cache"]),
    ("turborepo", &["--api", "--team", ".env"]),
    ("cargo-downloads", &["rust-cache", ".cargo/registry"]),
    ("go-downloads", &["setup-go", "pkg/mod"]),
    ("maven-downloads", &[".m2"]),
    ("gradle-downloads", &["setup-gradle", "gradle-build-action", "/.gradle"]),
];

/// Returns the value of [`job_protocol::wire::COMPILER_CACHES_VARIABLE`]. None if the job compiles everything.
pub(super) fn choose(state: &JobView, job: JobId, spec: &JobSpec) -> Option<String> {
    shortcuts::check(state, job, Shortcut::Compilers).ok()?;
    let texts = Vec::from_iter(spec.texts().into_iter().map(|text| text.as_str().to_ascii_lowercase()));
    let is_mentioned = |word: &&str| texts.iter().any(|text| text.contains(word));
    let left = COMPILERS.iter().filter(|(_, own)| !own.iter().any(is_mentioned));
    let names = Vec::from_iter(left.map(|(name, _)| *name));
    Some(with_directories(names, &spec.steps, &state.runs().get(&job.run)?.event).join(","))
}

/// Single objects serve what a directory does not. A fork finds no directory of a branch, so pushes store both.
pub fn with_directories(names: Vec<&'static str>, steps: &[StepSpec], event: &Event) -> Vec<&'static str> {
    let own = Vec::from_iter(steps.iter().flat_map(|step| step.action.cached_tools()));
    Vec::from_iter(names.into_iter().flat_map(|name| match (name, own.contains(&name)) {
        ("go", true) if event.is_proposal() && event.warm_up.is_none() => vec!["go-additions", "go-fallback"],
        ("go", true) => vec!["go-additions"],
        ("go", false) if event.kind == EventKind::Push => vec!["go", "go-directory", "go-sharing"],
        ("go", false) if event.may_use(Resource::Secrets) => vec!["go", "go-directory"],
        ("cargo", false) => vec!["cargo", "cargo-directory"],
        ("cargo", true) | (_, false) => vec![name],
        (_, true) => Vec::new(),
    }))
}
