//! Where a container has files, apart from the directories that the node mounts into it.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use rustix::process::Pid;
use safe_fs::Usage;

const OVERLAY_MAGIC: u32 = 0x794c_7630;
/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Footprint {
    /// The writable layer and the volumes, as far as this process can read them.
    pub directories: Vec<PathBuf>,
    /// The size of a layer that only the engine can read.
    pub hidden_bytes: u64,
    /// The container's first process, if it runs and this process can see it.
    pub process: Option<Pid>,
}

impl Footprint {
    /// Returns what the container takes of the file system `device`. `holds_layers` says whether the engine keeps its
    /// layers there. Blocking.
    #[must_use]
    pub fn measure(&self, device: u64, holds_layers: bool) -> Usage {
        let mut usage = Usage { bytes: if holds_layers { self.hidden_bytes } else { 0 }, inodes: 0 };
        for directory in &self.directories {
            if fs::metadata(directory).is_ok_and(|found| found.dev() == device) {
                usage += safe_fs::measure_tree(directory);
            }
        }
        let mut seen = BTreeSet::new();
        for path in self.deleted_files() {
            let Ok(file) = fs::metadata(&path) else { continue };
            let is_in_layer = || rustix::fs::statfs(&path).is_ok_and(|on| on.f_type as u32 == OVERLAY_MAGIC);
            if (file.dev() == device || holds_layers && is_in_layer())
                && seen.insert((file.dev(), file.ino()))
            {
                usage += Usage { bytes: file.blocks() * BLOCK_BYTES, inodes: 1 };
            }
        }
        usage
    }

    /// Lists the open files that have no name, such as most temporary files. No walk finds them.
    fn deleted_files(&self) -> Vec<PathBuf> {
        let mut processes = Vec::from_iter(self.process);
        let mut files = Vec::new();
        while let Some(process) = processes.pop() {
            processes.extend(children(process));
            let open = fs::read_dir(format!("/proc/{}/fd", process.as_raw_nonzero())).into_iter().flatten();
            let is_deleted = |path: &PathBuf| {
                fs::read_link(path).is_ok_and(|target| target.to_string_lossy().ends_with(" (deleted)"))
            };
            files.extend(open.flatten().map(|entry| entry.path()).filter(is_deleted));
        }
        files
    }
}

/// The children of a process that have not been reaped, as /proc lists them.
pub(crate) fn children(parent: Pid) -> Vec<Pid> {
    let tasks = fs::read_dir(format!("/proc/{}/task", parent.as_raw_nonzero()));
    let lists =
        tasks.into_iter().flatten().flatten().map(|task| fs::read_to_string(task.path().join("children")));
    let lists: Vec<String> = lists.map(Result::unwrap_or_default).collect();
    let words = lists.iter().flat_map(|list| list.split_whitespace());
    words.filter_map(|word| Pid::from_raw(word.parse().ok()?)).collect()
}
