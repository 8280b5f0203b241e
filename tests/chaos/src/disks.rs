//! Copies a node's data directory, and puts the copy back later.

use std::fs;
use std::process::Command;

use rustix::process::Signal;

use crate::node::Node;

/// Copies the data directory at one moment, as a snapshot of the volume does.
pub fn take_snapshot(node: &Node) {
    node.signal(Signal::STOP);
    // `cp` fails if a job removes a file meanwhile. A snapshot would lack that file too.
    Command::new("cp").arg("-aT").arg(node.data()).arg(node.dir.join("snapshot")).output().unwrap();
    node.signal(Signal::CONT);
}

/// Kills the node, and replaces its data directory with the snapshot. The lock file tells the cluster whether it is
/// the same directory as before, as it is after a whole disk was rolled back.
pub fn restore_snapshot(node: &mut Node, keeps_lock_file: bool) {
    node.kill();
    // Jobs may still write there. It goes with the cluster's directory.
    let replaced = tempfile::tempdir_in(&node.dir).unwrap().keep().join("data");
    fs::rename(node.data(), &replaced).unwrap();
    fs::rename(node.dir.join("snapshot"), node.data()).unwrap();
    if keeps_lock_file {
        fs::rename(replaced.join("lock"), node.data().join("lock")).unwrap();
    }
}
