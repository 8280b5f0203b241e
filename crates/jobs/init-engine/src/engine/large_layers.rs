//! Finds the large layers in the data of a daemon or a builder, and tells whether one has changed.

use std::collections::HashMap;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use job_protocol::docker_wire::MAX_LARGE_LAYERS;
use sha2::{Digest, Sha256};

use super::tree_archive::read_attributes;

/// The disk space from which a layer is worth an archive of its own.
const MIN_BYTES: u64 = 1 << 20;
/// How the paths of the folders end in which the stores of Docker, containerd and BuildKit have their layers.
const STORES: [&str; 4] =
    ["vfs/dir", "snapshots/snapshots", "io.containerd.snapshotter.v1.overlayfs/snapshots", "blobs/sha256"];
/// No store lies deeper in the data.
const MAX_DEPTH: usize = 6;

/// Changes whenever a file of a layer does, because it covers the change times, which no process can choose.
pub type Fingerprint = [u8; 32];

pub struct Layer {
    /// Relative to the data. No part of it is a link.
    pub path: PathBuf,
    pub fingerprint: Fingerprint,
    bytes: u64,
}

/// Returns the largest first. Nothing may change below `data` meanwhile.
pub fn find(data: &Path) -> io::Result<Vec<Layer>> {
    let mut layers = Vec::new();
    let mut left = vec![PathBuf::new()];
    while let Some(folder) = left.pop() {
        for entry in fs::read_dir(data.join(&folder))? {
            let entry = entry?;
            let path = folder.join(entry.file_name());

            if is_layer(&path) {
                layers.extend(inspect(data, path).filter(|layer| layer.bytes >= MIN_BYTES));
            } else if entry.file_type()?.is_dir()
                && path != Path::new("volumes")
                && path.iter().count() < MAX_DEPTH
            {
                left.push(path);
            }
        }
    }

    layers.sort_by_key(|layer| std::cmp::Reverse(layer.bytes));
    layers.truncate(MAX_LARGE_LAYERS);
    Ok(layers)
}

fn is_layer(path: &Path) -> bool {
    let Some(parent) = path.parent() else { return false };
    // The daemon rewrites the files beside `diff` whenever it builds on the layer.
    let is_of_overlay2 = path.ends_with("diff") && parent.parent() == Some(Path::new("overlay2"));
    is_of_overlay2 || STORES.iter().any(|store| parent.ends_with(store))
}

/// Returns None unless the layer stands alone, and its changes will show.
pub fn inspect(data: &Path, path: PathBuf) -> Option<Layer> {
    let top = data.join(&path);
    let found = top.symlink_metadata().ok().filter(|found| found.ctime_nsec() != 0)?;
    let mut survey = Survey::default();

    if found.is_dir() {
        // The change time of this folder does not count, because moving or mounting the layer sets it.
        let attributes = read_attributes(&top).ok()?;
        survey
            .hash
            .update(format!("{:?}", (found.ino(), found.mode(), found.uid(), found.gid(), attributes)));
        survey.add_all_below(top).ok()?;
    } else {
        survey.add(&found);
    }

    let Survey { hash, bytes, unseen_names } = survey;
    let stands_alone = unseen_names.values().all(|count| *count == 0);
    stands_alone.then(|| Layer { path, fingerprint: hash.finalize().into(), bytes })
}

#[derive(Default)]
struct Survey {
    hash: Sha256,
    bytes: u64,
    /// By inode. A file with a name outside the layer could be changed through that.
    unseen_names: HashMap<u64, u64>,
}

impl Survey {
    fn add_all_below(&mut self, top: PathBuf) -> io::Result<()> {
        let mut left = vec![top];
        while let Some(folder) = left.pop() {
            for entry in fs::read_dir(folder)? {
                let entry = entry?;
                let found = entry.metadata()?;
                self.hash.update(entry.file_name().as_encoded_bytes());
                self.add(&found);

                if found.is_dir() {
                    left.push(entry.path());
                }
            }
        }
        Ok(())
    }

    fn add(&mut self, found: &Metadata) {
        self.hash.update(format!("/{} {} {}/", found.ino(), found.ctime(), found.ctime_nsec()));
        self.bytes += found.blocks() * 512;

        // The kernel makes all marks of deleted files as links to one that lies beside the layer.
        let is_whiteout = found.file_type().is_char_device() && found.rdev() == 0;
        if !found.is_dir() && !is_whiteout && found.nlink() > 1 {
            let unseen = self.unseen_names.entry(found.ino()).or_insert(found.nlink());
            *unseen = unseen.saturating_sub(1);
        }
    }
}
