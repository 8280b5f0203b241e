//! The names of files and directories that several modules must agree on.
//!
//! ```text
//! ROOT/
//!   REPO_ID/                   a repository's bare mirror
//!     lfs/                     its large files
//!     trials/                  the markers of its trials
//!   REPO_ID.submodules/HASH/   the mirror of one of its submodules
//!   actions/HASH/              the mirror of a repository with actions
//!   known_hosts
//! ```

/// The directory for action mirrors, next to the repository mirrors. Its name is not a valid repository id.
pub(super) const ACTIONS: &str = "actions";
/// Appended to a repository's id to name the directory with its submodule mirrors.
pub(super) const SUBMODULES: &str = ".submodules";
/// The directory with both caches of large files, below a mirror.
pub(super) const LARGE_FILES: &str = "lfs";
/// The directory with a marker file for each trial's commit, below a mirror.
pub(super) const TRIAL_MARKERS: &str = "trials";
/// The file of known SSH host keys. Servers that an administrator registered share one file. Any other server
/// gets a file in its own mirror, so that nobody can plant a host key for another repository.
pub(super) const KNOWN_HOSTS: &str = "known_hosts";
/// The file in a staging directory that names the mirror whose objects it borrows.
pub(super) const ALTERNATES: &str = ".git/objects/info/alternates";
