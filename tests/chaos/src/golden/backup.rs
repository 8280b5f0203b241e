//! Restores the backup of a stored cluster on its first node.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::{BACKUP, Golden, archive};
use crate::binary;
use crate::cluster::Cluster;

const PART_FRAME: u8 = 1;
const DATA_FRAME: u8 = 2;
const END_FRAME: u8 = 3;
const MAX_FRAME_BYTES: usize = 1024 * 1024;

/// Deletes the data of all nodes, and restores `file` on the first. Returns what the command has printed.
pub fn restore(cluster: &Cluster, file: &Path) -> Value {
    cluster.nodes.iter().for_each(|node| fs::remove_dir_all(node.data()).unwrap());
    run_restore(cluster, file)
}

/// Like [`restore`], for an archive without a backup. The backup is made of the snapshot that the release has written,
/// and lacks the logs and artifacts, so those of all disks are put on the first node's.
pub fn restore_snapshot(cluster: &Cluster, stored: &Golden) -> Value {
    let file = backup_of_snapshot(cluster, stored);

    let data = cluster.dir.path().join("new-data");
    for blobs in cluster.nodes.iter().map(|node| node.data().join("blobs")).filter(|blobs| blobs.exists()) {
        archive::copy(&blobs, &data.join("blobs"));
    }
    cluster.nodes.iter().for_each(|node| fs::remove_dir_all(node.data()).unwrap());
    fs::rename(data, cluster.nodes[0].data()).unwrap();

    run_restore(cluster, &file)
}

/// The command needs the node's clock, because it sets the time of the new cluster.
fn run_restore(cluster: &Cluster, file: &Path) -> Value {
    let node = &cluster.nodes[0];
    let output = Command::new(binary::troupe())
        .args(["cluster", "restore", "--json", "--config"])
        .arg(node.config_file())
        .arg(file)
        .envs(node.shim.as_ref().expect("planned with a shim").environment())
        .output()
        .unwrap();

    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Writes the file as releases 0.2 to 0.5 did. It uses no code of this build, so that the format cannot drift.
fn backup_of_snapshot(cluster: &Cluster, stored: &Golden) -> PathBuf {
    let shown = &stored.seen["GET /v1/cluster"].body;
    let version = format!("{}.0", shown["release"].as_str().unwrap());
    let about = json!({ "cluster": shown["id"], "index": shown["snapshot"], "at": stored.at, "runs": 0, "version": version });
    let snapshot = fs::read(cluster.nodes[0].data().join("state/current.snapshot")).unwrap();

    let mut bytes = [&b"TROUPEBK"[..], &1_u32.to_le_bytes()].concat();
    for (name, content) in [("about.json", about.to_string().into_bytes()), ("state", snapshot)] {
        add_frame(&mut bytes, PART_FRAME, name.as_bytes());
        content.chunks(MAX_FRAME_BYTES).for_each(|chunk| add_frame(&mut bytes, DATA_FRAME, chunk));
    }
    let checksum = Sha256::digest(&bytes);
    add_frame(&mut bytes, END_FRAME, &checksum);

    let file = cluster.dir.path().join(BACKUP);
    fs::write(&file, bytes).unwrap();
    file
}

fn add_frame(bytes: &mut Vec<u8>, kind: u8, body: &[u8]) {
    bytes.push(kind);
    bytes.extend((body.len() as u32).to_le_bytes());
    bytes.extend(body);
}
