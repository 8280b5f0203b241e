//! The copies of logs, artifacts and caches: what the API says of them, and what is on the nodes' disks.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use fixtures::wait::saw;
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::cluster::Cluster;
use crate::node::Node;
use crate::until;

/// The file of a blob on a node's disk.
#[derive(Debug, Clone)]
pub struct BlobFile {
    pub path: PathBuf,
    pub digest: String,
    pub size: u64,
}

impl BlobFile {
    #[must_use]
    pub fn is_intact(&self) -> bool {
        fs::read(&self.path).is_ok_and(|bytes| sha256(&bytes) == self.digest)
    }

    /// Inverts one byte in place.
    pub fn flip(&self, offset: u64) -> io::Result<()> {
        let file = File::options().read(true).write(true).open(&self.path)?;
        let mut byte = [0];
        file.read_exact_at(&mut byte, offset)?;
        file.write_all_at(&[!byte[0]], offset)
    }
}

#[must_use]
pub fn sha256(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

/// Empty if `dir` is no directory.
fn entries(dir: PathBuf) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// Lists the blobs in a data directory.
#[must_use]
pub fn blobs(data: &Path) -> Vec<BlobFile> {
    let blob = |path: PathBuf| {
        let digest = path.file_name()?.to_str().filter(|name| name.len() == 64)?.to_owned();
        Some(BlobFile { size: path.metadata().ok()?.len(), digest, path })
    };
    entries(data.join("blobs")).flat_map(entries).filter_map(blob).collect()
}

/// The size so far of the largest blob that is being written in a data directory.
#[must_use]
pub fn partial_bytes(data: &Path) -> Option<u64> {
    let files =
        entries(data.join("blobs")).filter_map(|path| path.metadata().ok().filter(fs::Metadata::is_file));
    files.map(|file| file.len()).max()
}

/// Whether a data directory has this text in its copy of a growing log.
#[must_use]
pub fn has_copied_line(data: &Path, text: &str) -> bool {
    let mut logs = entries(data.join("log-copies")).flat_map(entries).flat_map(fs::read);
    logs.any(|bytes| String::from_utf8_lossy(&bytes).contains(text))
}

/// Whether an answer to `GET /v1/storage` says that nothing is left to seal or to copy.
#[must_use]
pub fn is_complete(storage: &Value) -> bool {
    ["under_replicated", "unavailable", "unsealed_logs"].iter().all(|count| storage[count] == 0)
}

/// Checks an answer to `GET /v1/storage`, and that these data directories really have the copies.
pub fn check_copies(storage: &Value, disks: &[PathBuf]) -> Result<(), String> {
    if !is_complete(storage) {
        return Err(format!("copies are missing: {storage}"));
    }
    if let Some(data) = disks.iter().find(|data| partial_bytes(data).is_some()) {
        return Err(format!("{} has a half-written blob", data.display()));
    }
    if storage["bucket"] == true {
        return Ok(());
    }
    let mut copies = BTreeMap::<_, u64>::new();
    for blob in disks.iter().flat_map(|data| blobs(data)).filter(BlobFile::is_intact) {
        *copies.entry(blob.digest).or_default() += 1;
    }
    let number = |name: &str| storage[name].as_u64().unwrap();
    match copies.values().filter(|count| **count >= number("replicas")).count() as u64 {
        found if found >= number("blobs") => Ok(()),
        found => Err(format!("only {found} blobs have enough intact copies on the disks: {storage}")),
    }
}

/// Waits until the running nodes have all copies, and know it. Returns the answer to `GET /v1/storage`.
pub async fn until_copied(cluster: &Cluster) -> Value {
    let disks: Vec<_> = cluster.running().map(Node::data).collect();
    let mut storage = Value::Null;
    cluster.agreed().await;
    for node in cluster.running() {
        storage = until(format!("{} knows of all copies", node.name), async || {
            let storage = node.get("/v1/storage").await;
            check_copies(&storage, &disks).map_err(saw).ok().map(|()| storage)
        })
        .await;
    }
    storage
}
