//! Stores a cluster's directory as one compressed file.

use std::fs::{self, File};
use std::path::Path;

/// Files that nodes create again when they start, that only running processes need, or that may be lost.
const LEFT_OUT: [&str; 6] = ["bin", "config.toml", "hooks", "knobs", "node.log", "shim.so"];

/// Copies a cluster's directory without the files in `LEFT_OUT`.
pub fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    fs::set_permissions(to, fs::metadata(from).unwrap().permissions()).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let kind = entry.file_type().unwrap();
        let target = to.join(entry.file_name());
        if LEFT_OUT.iter().any(|name| entry.file_name() == *name) {
            continue;
        }
        if kind.is_dir() {
            copy(&entry.path(), &target);
        } else if kind.is_file() {
            fs::copy(entry.path(), target).unwrap();
        }
    }
}

/// Packs a directory. The nodes' logs are nearly identical, so the compression window covers the whole
/// archive.
pub fn pack(dir: &Path, to: &Path) {
    fs::create_dir_all(to.parent().expect("a file is in a directory")).unwrap();
    let mut out = zstd::Encoder::new(File::create(to).unwrap(), 19).unwrap();
    out.long_distance_matching(true).unwrap();
    out.window_log(27).unwrap();
    let mut tar = tar::Builder::new(out);
    tar.append_dir_all(".", dir).unwrap();
    tar.into_inner().unwrap().finish().unwrap();
}

/// Unpacks an archive into a directory.
pub fn unpack(archive: &Path, dir: &Path) {
    let mut input = zstd::Decoder::new(File::open(archive).unwrap()).unwrap();
    input.window_log_max(27).unwrap();
    tar::Archive::new(input).unpack(dir).unwrap();
}
