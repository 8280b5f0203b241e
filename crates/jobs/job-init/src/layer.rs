//! Completes the image of a snapshot. An archive can only add files, so those that the set-up removed go here.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::{fs, io};

use job_protocol::wire::REMOVED_PATHS_FILE;

pub fn remove_listed_paths(root: &Path) -> io::Result<()> {
    let list = root.join(REMOVED_PATHS_FILE);
    for path in fs::read(&list)?.split(|byte| *byte == 0).filter(|path| !path.is_empty()) {
        let path = root.join(OsStr::from_bytes(path));
        match fs::symlink_metadata(&path) {
            Ok(found) if found.is_dir() => fs::remove_dir_all(path)?,
            Ok(_) => fs::remove_file(path)?,
            // It went with its directory.
            Err(_) => {}
        }
    }
    fs::remove_file(list)
}
