//! Fetches and checks out source code. Each node keeps one mirror per repository and builds workspaces from
//! it.
//!
//! Git runs in a restricted setup (see the `git` module), and only in mirrors and staging directories, which
//! jobs cannot write to.
//!
//! The modules form layers, from the bottom:
//! 1. plain values and names: `clone_url`, `error`, `layout`, `source`;
//! 2. running git: `remote`, `git`;
//! 3. the mirrors: `store` has the type, `upkeep` keeps them sound, `fetch` and `mirror` fill them;
//! 4. what is made from mirrors: `checkout`, `merge`, `actions`.

use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime};

mod access_error;
mod action_copies;
mod action_repository;
mod actions;
mod branch_point;
mod changes;
mod checkout;
mod clone_url;
mod commit_files;
mod commit_range;
mod config_file;
mod config_file_error;
mod earlier_repository;
mod error;
mod fetch;
mod format_switch;
mod git;
mod host_keys;
mod index;
mod layout;
mod lfs;
mod listing;
mod merge;
mod mirror;
mod object_format;
mod object_groups;
mod overlay;
mod placing;
mod refs;
mod relay;
mod relay_server;
mod remote;
mod remote_refs;
mod silence;
mod source;
mod spare;
mod spare_packs;
mod staging;
mod store;
mod submodule_checkout;
mod submodule_error;
mod submodules;
mod text;
mod tree_merge;
mod trial;
mod tunnel;
mod upkeep;

pub use access_error::{AccessError, CredentialCheckError};
pub use action_copies::{ActionCopies, KeptRef};
pub use action_repository::ActionRepository;
pub use changes::MAX_CHANGED_PATHS;
pub use checkout::{Checkout, CheckoutReport, checkout};
pub use clone_url::CloneUrl;
pub use commit_files::{
    CommitFacts, HiddenWorkflow, MAX_TOTAL_WORKFLOW_BYTES, MAX_WORKFLOW_BYTES, MAX_WORKFLOW_FILES,
};
pub use commit_range::{CommitLine, CommitRange};
pub use common::text::is_commit_id;
pub use error::Error;
pub use git_url::InvalidCloneUrl;
pub use lfs::{LargeFiles, LfsError};
pub use listing::{Listing, TrackedKind};
pub use merge::{MergeConflict, MergeResult};
pub use placing::Remains;
pub use relay::{Relay, RelayRequest, RelayStream, RelayedObject};
pub use source::{ResolvedRef, Source};
pub use spare::Spare;
pub use staging::Sparse;
pub use store::Mirrors;
pub use submodule_checkout::Submodules;
pub use submodule_error::SubmoduleError;
pub use upkeep::{StoredMirror, UpkeepError};

/// Validates a user-supplied ref, branch, tag or commit id. It must have 1 to 255 bytes, no leading `-`, no
/// `..` or `@{`, and no characters that git forbids.
pub fn check_ref(git_ref: &str) -> Result<(), Error> {
    let forbidden = |c: char| c.is_control() || " ~^:?*[\\".contains(c);
    let bad_part = |part: &str| part.is_empty() || part.starts_with('.') || part.ends_with(".lock");
    let name = ["refs/heads/", "refs/tags/"].iter().find_map(|kind| git_ref.strip_prefix(kind));
    let ok = (1..=255).contains(&git_ref.len())
        && !git_ref.chars().any(forbidden)
        && !git_ref.contains("..")
        && !git_ref.contains("@{")
        && !git_ref.ends_with('.')
        && !name.unwrap_or(git_ref).starts_with('-')
        && !git_ref.split('/').any(bad_part);
    if ok { Ok(()) } else { Err(Error::BadRef { found: git_ref.chars().take(80).collect() }) }
}

/// Runs `work` on a thread that may block. `action` says in an error what was tried.
async fn blocking(action: &str, work: impl FnOnce() -> io::Result<()> + Send + 'static) -> Result<(), Error> {
    let done = tokio::task::spawn_blocking(work).await.unwrap_or_else(|join| Err(io::Error::other(join)));
    done.map_err(|source| Error::Io { action: action.to_owned(), source })
}

/// Removes the files in `directory` that have not been modified within `max_age`. Ignores subdirectories.
fn remove_old_files(directory: &Path, max_age: Duration) -> io::Result<()> {
    let entries = match std::fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    let too_old = SystemTime::now().checked_sub(max_age);
    for entry in entries {
        let entry = entry?;
        let found = match entry.metadata() {
            // The file was deleted after the directory was listed.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            metadata => metadata?,
        };
        let modified = found.modified()?;
        if found.is_file() && too_old.is_some_and(|limit| modified < limit) {
            std::fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ref_that_git_could_take_for_an_option_is_refused() {
        for bad in [
            "-u",
            "--upload-pack=x",
            "refs/heads/-b",
            "refs/tags/--upload-pack",
            "",
            "a b",
            "a..b",
            "a\nb",
            "a:b",
            "x.lock",
            "a//b",
            "@{u}",
            "a@{1}",
        ] {
            assert!(matches!(check_ref(bad), Err(Error::BadRef { .. })), "{bad:?}");
        }
        for good in [
            "main",
            "refs/heads/feature/x-1",
            "feature/-x",
            "refs/heads/feature/-x",
            "v1.0",
            "0123456789abcdef0123456789abcdef01234567",
        ] {
            assert_eq!(check_ref(good).map_err(|e| e.to_string()), Ok(()), "{good:?}");
        }
    }
}
