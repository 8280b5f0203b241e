//! Finds the `troupe` binary to test: the one from the same build as this test.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::SystemTime;

/// Returns `TROUPE_BIN`, or the binary built next to this test. Panics if the sources are newer than that
/// binary, because testing an old build proves nothing.
#[must_use]
pub fn troupe() -> PathBuf {
    if let Some(given) = std::env::var_os("TROUPE_BIN") {
        return given.into();
    }
    let this = std::env::current_exe().unwrap();
    let dir = this.parent().expect("a program is in a directory");
    // Tests are in target/PROFILE/deps, programs in target/PROFILE.
    let profile = if dir.ends_with("deps") { dir.parent().expect("target/PROFILE") } else { dir };
    let binary = profile.join("troupe");
    let built = modified(&binary)
        .unwrap_or_else(|| panic!("{} does not exist; to do: cargo build -p node", binary.display()));
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let children = |folder: PathBuf| std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let libraries = children(repository.join("crates")).flat_map(children);
    let mut crates =
        libraries.chain(["actors", "node", "raft-store", "workers"].map(|name| repository.join(name)));
    let newer = crates.find_map(|folder| newer(&folder.join("src"), built));
    if let Some(source) = newer {
        panic!("{} is newer than {}; to do: cargo build -p node", source.display(), binary.display());
    }
    binary
}

/// Runs a script that builds another binary. The script reuses the libraries compiled for this test.
#[must_use]
pub fn script(name: &str, args: &[&str]) -> Output {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scripts/dev").join(name);
    let mut command = Command::new(script);
    // Tests are in TARGET/PROFILE/deps.
    let test = std::env::current_exe().unwrap();
    command.env("CARGO_TARGET_DIR", test.ancestors().nth(3).expect("a test is in target/PROFILE/deps"));
    // Variables that nextest and cargo set for tests must not affect another build. Without the user's own, cargo would
    // compile everything again.
    let of_the_user = ["CARGO_HOME", "CARGO_INCREMENTAL", "CARGO_TARGET_DIR"];
    for (name, _) in std::env::vars() {
        if (name.starts_with("CARGO_") && !of_the_user.contains(&name.as_str()))
            || name.starts_with("NEXTEST")
        {
            command.env_remove(name);
        }
    }
    command.args(args).stdin(Stdio::null()).output().unwrap()
}

fn modified(path: &Path) -> Option<SystemTime> {
    fs::metadata(path).and_then(|meta| meta.modified()).ok()
}

/// Returns a file in the directory that changed after the binary was built.
fn newer(dir: &Path, built: SystemTime) -> Option<PathBuf> {
    fs::read_dir(dir).unwrap().find_map(|entry| {
        let path = entry.unwrap().path();
        if path.is_dir() {
            newer(&path, built)
        } else {
            modified(&path).filter(|at| *at > built).map(|_| path)
        }
    })
}
