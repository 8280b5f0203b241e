//! Remembers which file each of the kernel's node ids stands for.
//!
//! A file is reached by one name at a time from the descriptor of its folder, and no symbolic link is followed.

use std::collections::{HashMap, VecDeque};
use std::ffi::{OsStr, OsString};
use std::fs::{File, Metadata};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::rc::{Rc, Weak};

use init_system::sys::files;
use libc::{S_IFDIR, S_IFMT};
use rustix::fs::{AtFlags, StatxFlags, statx};
use rustix::io::Errno;

const ROOT: u64 = 1;
/// The kernel remembers more files than a process can hold open. The others are found again by their names.
/// Folders are counted apart, because a program's working directory must survive the job's renames.
const MAX_HELD: usize = 1024;
/// The job's renames can make a node its own ancestor here.
const MAX_DEPTH: usize = 128;

/// Returns the path of an open file. The server's root directory is its own `/proc/self/fd`.
pub fn path_of(file: &File) -> PathBuf {
    PathBuf::from(format!("/{}", file.as_raw_fd()))
}

/// Includes the mount, because a file may be writable in one mount and read-only in another.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Identity {
    mount: u64,
    device: u64,
    inode: u64,
    kind: u32,
}

impl Identity {
    fn new(file: &File, found: &Metadata) -> io::Result<Self> {
        let mount = statx(file, c"", AtFlags::EMPTY_PATH, StatxFlags::MNT_ID)?.stx_mnt_id;
        Ok(Self { mount, device: found.dev(), inode: found.ino(), kind: found.mode() & S_IFMT })
    }
}

struct Node {
    identity: Identity,
    /// Where the file was last seen.
    parent: u64,
    name: OsString,
    /// How often the kernel has got this node. It forgets them all before the node ends.
    lookups: u64,
    /// Lives while the node is recent, or the file is open.
    file: Weak<File>,
    held: Option<Rc<File>>,
}

pub struct Nodes {
    root: Rc<File>,
    nodes: HashMap<u64, Node>,
    ids: HashMap<Identity, u64>,
    last_id: u64,
    /// The nodes that hold their file, oldest first.
    recent_files: VecDeque<u64>,
    recent_folders: VecDeque<u64>,
}

impl Nodes {
    pub fn new(root: File) -> Self {
        let root = Rc::new(root);
        Self {
            root,
            nodes: HashMap::new(),
            ids: HashMap::new(),
            last_id: ROOT,
            recent_files: VecDeque::new(),
            recent_folders: VecDeque::new(),
        }
    }

    /// Returns a descriptor that refers to the node's file. After `ESTALE`, the kernel looks the path up again.
    pub fn file(&mut self, id: u64) -> io::Result<Rc<File>> {
        self.find(id, MAX_DEPTH).ok_or_else(|| Errno::STALE.into())
    }

    fn find(&mut self, id: u64, depth: usize) -> Option<Rc<File>> {
        if id == ROOT {
            return Some(Rc::clone(&self.root));
        }
        let node = self.nodes.get(&id)?;
        if let Some(file) = node.file.upgrade() {
            return Some(file);
        }
        let identity = node.identity;
        let name = node.name.clone();
        let parent = self.find(node.parent, depth.checked_sub(1)?)?;
        let file = files::refer_to(&path_of(&parent).join(name)).ok()?;
        if Identity::new(&file, &file.metadata().ok()?).ok()? != identity {
            return None;
        }
        self.hold(id, file)
    }

    fn hold(&mut self, id: u64, file: File) -> Option<Rc<File>> {
        let node = self.nodes.get_mut(&id)?;
        if let Some(file) = node.file.upgrade() {
            return Some(file);
        }
        let file = Rc::new(file);
        node.file = Rc::downgrade(&file);
        node.held = Some(Rc::clone(&file));
        let recent =
            if node.identity.kind == S_IFDIR { &mut self.recent_folders } else { &mut self.recent_files };
        recent.push_back(id);
        if recent.len() > MAX_HELD
            && let Some(oldest) = recent.pop_front().and_then(|id| self.nodes.get_mut(&id))
        {
            oldest.held = None;
        }
        Some(file)
    }

    /// Returns the node of an entry. The kernel must be told of it.
    pub fn look_up(&mut self, parent: u64, name: &OsStr) -> io::Result<(u64, Metadata)> {
        let folder = self.file(parent)?;
        let file = files::refer_to(&path_of(&folder).join(name))?;
        let found = file.metadata()?;
        let identity = Identity::new(&file, &found)?;
        let id = *self.ids.entry(identity).or_insert_with(|| {
            self.last_id += 1;
            self.last_id
        });
        let new =
            || Node { identity, parent, name: OsString::new(), lookups: 0, file: Weak::new(), held: None };
        let node = self.nodes.entry(id).or_insert_with(new);
        node.parent = parent;
        name.clone_into(&mut node.name);
        node.lookups += 1;
        self.hold(id, file);
        Ok((id, found))
    }

    /// Notes the new place of a file that has been renamed.
    pub fn note_place(&mut self, parent: u64, name: &OsStr) {
        if let Ok((id, _)) = self.look_up(parent, name) {
            self.forget(id, 1);
        }
    }

    pub fn forget(&mut self, id: u64, lookups: u64) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        node.lookups = node.lookups.saturating_sub(lookups);
        if node.lookups == 0 {
            self.ids.remove(&node.identity);
            self.nodes.remove(&id);
        }
    }
}
