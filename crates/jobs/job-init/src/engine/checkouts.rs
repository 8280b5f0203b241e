//! Detaches the job's checkouts from the node's mirror. Before edition 0.5 they can read its objects, which neither containers
//! nor built images have.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use job_protocol::wire::GIT_OBJECTS_MOUNT;
use job_protocol::work_wire::WORKSPACE;

use super::{note, run_program};

const ALTERNATES: &str = ".git/objects/info/alternates";
/// How deep below the workspace a checkout is looked for.
const MAX_DEPTH: usize = 4;

/// Runs the job's code, through git's configuration. So call it only where the job's containers run.
pub fn copy_objects() {
    if !Path::new(GIT_OBJECTS_MOUNT).exists() {
        return;
    }
    let mut level = vec![PathBuf::from(WORKSPACE)];
    for _ in 0..=MAX_DEPTH {
        for checkout in level.iter().filter(|folder| borrows_objects(folder)) {
            if let Err(error) = repack(checkout) {
                note(format!("git will not work in containers on {}: {error}", checkout.display()));
            }
        }
        level = level.iter().flat_map(|folder| subfolders(folder)).collect();
    }
}

fn subfolders(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let folders = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    folders
        .filter(|entry| entry.file_name() != ".git" && entry.file_name() != "node_modules")
        .map(|entry| entry.path())
}

fn borrows_objects(folder: &Path) -> bool {
    fs::read_to_string(folder.join(ALTERNATES)).is_ok_and(|text| text.trim() == GIT_OBJECTS_MOUNT)
}

fn repack(checkout: &Path) -> io::Result<()> {
    let owner = fs::metadata(checkout.join(".git"))?;
    let mut git = Command::new("git");
    git.args(["-c", "safe.directory=*", "repack", "-a", "-d", "--quiet"]).current_dir(checkout);
    run_program(git.uid(owner.uid()).gid(owner.gid()))?;
    fs::remove_file(checkout.join(ALTERNATES))
}
