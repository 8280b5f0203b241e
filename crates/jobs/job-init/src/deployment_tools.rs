//! Removes the runner image's tools for deployments from the container of a job whose edition lacks them.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use job_protocol::wire::NO_DEPLOYMENT_TOOLS;

/// Has a line `SECONDS PATH` for each tool. config/runner-image/Dockerfile writes it.
const LIST: &str = "/etc/troupe/deployment-tools";

pub fn remove_if_asked(control: &Path) {
    if !control.join(NO_DEPLOYMENT_TOOLS).exists() {
        return;
    }
    let list = fs::read_to_string(LIST).unwrap_or_default();
    for (modified, path) in list.lines().filter_map(|line| line.split_once(' ')) {
        // A snapshot or a derived image may have a version of its own there.
        let is_original = fs::symlink_metadata(path).is_ok_and(|found| modified.parse() == Ok(found.mtime()));
        if is_original && let Err(error) = fs::remove_file(path) {
            eprintln!("troupe-init: cannot remove {path}: {error}");
        }
    }
}
