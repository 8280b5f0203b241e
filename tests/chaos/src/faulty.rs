//! A `troupe` binary with injectable faults (`scripts/dev/faulty-binary.sh`). A file of each node controls its
//! faults and can change at any time.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use crate::binary::script;
use crate::node::Node;
use crate::until;

/// The file with a node's faults, next to its configuration.
const FILE: &str = "faults";

/// Builds the binary if necessary. Writes a script to `dir` that starts the binary with the faults of the
/// started node, and returns the script's path. Use it as [`Node::binary`].
#[must_use]
pub fn binary(dir: &Path) -> PathBuf {
    let script = dir.join("troupe");
    let text = format!(
        "#!/bin/sh\n\
         # troupe node --config DIR/config.toml\n\
         case $1 in node) export TROUPE_TEST_FAULT=@$(dirname \"$3\")/{FILE} ;; esac\n\
         exec '{}' \"$@\"\n",
        build().display()
    );
    fs::write(&script, text).unwrap();
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
    script
}

fn build() -> PathBuf {
    let output = script("faulty-binary.sh", &[]);
    let words = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "scripts/dev/faulty-binary.sh failed with {}: {words}", output.status);
    let text = String::from_utf8(output.stdout).unwrap();
    PathBuf::from(text.lines().last().expect("a path"))
}

/// Lets [`inject`] reach a node that has not started yet. Its binary must have faults, as that of the tests' build has.
pub fn enable(node: &mut Node) {
    node.environment.push(("TROUPE_TEST_FAULT", format!("@{}", node.dir.join(FILE).display()).into()));
}

/// Replaces the faults of a node, with immediate effect.
pub fn inject(node: &Node, faults: &str) {
    // Write to another file and rename it, so that the node never reads a partial file.
    let aside = node.dir.join("faults.new");
    fs::write(&aside, faults).unwrap();
    fs::rename(aside, node.dir.join(FILE)).unwrap();
}

/// Waits until a fault has killed the node's process, and then removes the faults.
pub async fn dies(node: &mut Node) {
    let stat = format!("/proc/{}/stat", node.process().expect("runs"));
    // A zombie process: dead, but not waited for yet.
    let is_dead = || {
        fs::read_to_string(&stat).unwrap().rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('Z'))
    };
    until(format!("{} dies because of its fault", node.name), async || is_dead().then_some(())).await;
    node.kill();
    inject(node, "");
}
