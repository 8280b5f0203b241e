//! Finds test data that this project did not write: in `TROUPE_CORPORA`, or next to the repository.

use std::path::{Path, PathBuf};

/// The folder with all corpora.
pub fn corpora() -> PathBuf {
    let beside = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../../shared/corpora");
    let dir = std::env::var_os("TROUPE_CORPORA").map_or(beside, PathBuf::from);
    assert!(dir.is_dir(), "this test needs third-party data in {}; see CONTRIBUTING.md", dir.display());
    dir
}
