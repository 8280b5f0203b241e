//! Notices that a mirror may be damaged.
//!
//! Git has no exit code for damage, and checking a large mirror takes minutes. So git's messages decide when a mirror is
//! checked, and only the check decides that it is damaged.

use std::fs;
use std::path::{Path, PathBuf};

use crate::layout::ALTERNATES;
use crate::text::contains_any;

/// An empty file in a mirror that must be checked before its next use.
pub(super) const SUSPECT_MARKER: &str = "suspect";

const DAMAGE_MESSAGES: [&str; 27] = [
    // Objects.
    "is corrupt",
    "corrupt loose",
    "object file",
    "inflate:",
    "bad object",
    "bad tree",
    "bad file",
    "not a tree",
    "invalid object",
    "missing blob",
    "unable to read",
    "cannot read existing object",
    "error: Could not read",
    "did not send all necessary objects",
    // Packs.
    "packfile",
    "index file",
    "wrong index",
    "non-monotonic index",
    "unresolved delta",
    // Refs.
    "packed-refs",
    "broken ref",
    "reference broken",
    "bad shallow line",
    // The repository itself.
    "not a git repository",
    "bad config",
    "repo version",
    "repository extension",
];

fn suggests_damage(stderr: &str) -> bool {
    stderr.lines().any(|line| !line.starts_with("remote:") && contains_any(line, &DAMAGE_MESSAGES))
}

/// Marks the mirror that git has read in `directory`, if git has complained about its files. Git may have succeeded.
pub(crate) async fn note_complaints(directory: &Path, stderr: &[u8]) {
    if suggests_damage(&String::from_utf8_lossy(stderr))
        && let Some(mirror) = mirror_read_in(directory).await
    {
        mark_as_suspect(&mirror).await;
    }
}

pub(super) async fn mark_as_suspect(mirror: &Path) {
    if let Err(error) = tokio::fs::write(mirror.join(SUSPECT_MARKER), "").await {
        tracing::warn!(mirror = %mirror.display(), %error, "cannot mark a mirror for a check");
    }
}

/// Git runs in a mirror, or in a staging directory that may borrow a mirror's objects.
async fn mirror_read_in(directory: &Path) -> Option<PathBuf> {
    if !directory.join(".git").exists() {
        return Some(directory.to_owned());
    }
    let objects = tokio::fs::read_to_string(directory.join(ALTERNATES)).await.ok()?;
    Path::new(objects.trim_end()).parent().map(Path::to_owned)
}

pub(super) fn is_suspect(mirror: &Path) -> bool {
    mirror.join(SUSPECT_MARKER).exists()
}

/// Returns whether the mirror has the files that `git init` makes.
pub(super) fn is_initialized(mirror: &Path) -> bool {
    let has_text =
        |name: &str| fs::metadata(mirror.join(name)).is_ok_and(|file| file.is_file() && file.len() > 0);
    has_text("HEAD") && has_text("config") && mirror.join("refs").is_dir() && mirror.join("objects").is_dir()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn troubles_of_the_server_cause_no_check() {
        for stderr in [
            "fatal: Could not read from remote repository.",
            "fatal: could not read Username for 'http://x': terminal prompts disabled",
            "fatal: 'x' does not appear to be a git repository",
            "remote: fatal: loose object 12 is corrupt\nfatal: early EOF",
        ] {
            assert!(!suggests_damage(stderr), "{stderr}");
        }
        assert!(suggests_damage("remote: hello\nfatal: bad object refs/heads/main"));
    }
}
