//! Chooses the compilers that a job's init connects to the build cache (docs/reference/caches.md).

use cluster_state::JobView;
use domain::{JobId, NewDefault};

use crate::shortcuts::{self, Shortcut};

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
pub(super) fn choose(state: &JobView, job: JobId) -> Option<String> {
    shortcuts::check(state, job, Shortcut::Compilers).ok()?;
    if !state.repo_has(state.repo_of(job.run)?, NewDefault::CompilerCaches) {
        return None;
    }
    let text = String::from_utf8_lossy(&state.specs().get(&job)?.0).to_ascii_lowercase();
    let left = COMPILERS.iter().filter(|(_, own)| !own.iter().any(|word| text.contains(word)));
    Some(Vec::from_iter(left.map(|(name, _)| *name)).join(","))
}
