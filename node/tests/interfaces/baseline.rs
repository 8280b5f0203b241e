//! Where the baselines are: `released/COMMIT/` for the latest release, and `released/next/`, as the README there says.

use std::fs;
use std::path::{Path, PathBuf};

use super::facts::Facts;

/// Names the release that is being made: its folder is written before it is compared with.
const WRITE: &str = "TROUPE_BASELINE";

fn released() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/interfaces/released")
}

/// A file of each release that has it, with the name of its folder.
pub fn files(name: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for folder in fs::read_dir(released()).unwrap() {
        let folder = folder.unwrap();
        if let Ok(text) = fs::read_to_string(folder.path().join(name)) {
            found.push((folder.file_name().into_string().unwrap(), text));
        }
    }
    found.sort();
    assert!(!found.is_empty(), "no release has a file {name}");
    found
}

/// Writes a file of the release that is being made, if one is.
pub fn keep(name: &str, text: &str) {
    if let Some(commit) = std::env::var_os(WRITE) {
        let folder = released().join(commit);
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join(name), text).unwrap();
    }
}

/// Panics when an interface lacks what a release offered, or demands more of what it offered.
pub fn hold(name: &str, now: &Facts) {
    keep(name, &now.to_string());
    for (commit, text) in files(name) {
        let broken = Facts::read(&text).broken_by(now);
        let shown = broken.join("\n");
        assert!(broken.is_empty(), "programs that were written for {commit} break ({name}):\n{shown}");
    }
}
