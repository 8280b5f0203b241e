//! Removes trees of any depth, with any names and permissions.

use std::ffi::{CStr, CString};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::fs::{AtFlags, Dir, Mode, OFlags, openat, renameat, unlinkat};
use rustix::io::Errno;

use super::{DIRECTORY, MAX_OPEN_DIRECTORIES, is_dot_entry};

/// How many times to rescan a directory that is still not empty after its entries were removed. Needing more
/// rescans means that someone keeps writing to it.
const MAX_RESCANS: usize = 16;

/// Removes `path` if it exists. Its parent directory must be trusted. Blocking.
pub fn remove_tree(path: &Path) -> io::Result<()> {
    remove_tree_until(path, &|| false)
}

/// Like [`remove_tree`], but fails with [`io::ErrorKind::Interrupted`] as soon as `stop` returns true.
pub fn remove_tree_until(path: &Path, stop: &dyn Fn() -> bool) -> io::Result<()> {
    let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "not a path that can be removed"));
    };
    let parent = if parent.as_os_str().is_empty() { Path::new(".") } else { parent };
    match rustix::fs::open(parent, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty()) {
        Ok(parent) => remove_at_until(parent.as_fd(), &CString::new(name.as_bytes())?, stop),
        Err(Errno::NOENT) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Removes the entry `name` from a directory recursively, if it exists. Blocking.
///
/// At most [`MAX_OPEN_DIRECTORIES`] levels are kept open. Deeper directories are moved up into the outermost
/// directory, once each, and removed from there. Unless this process is root, its own directories are made
/// writable first.
pub fn remove_at(parent: BorrowedFd<'_>, name: &CStr) -> io::Result<()> {
    remove_at_until(parent, name, &|| false)
}

fn remove_at_until(parent: BorrowedFd<'_>, name: &CStr, stop: &dyn Fn() -> bool) -> io::Result<()> {
    if unlink(parent, name)? {
        return Ok(());
    }
    let mut removal = Removal { parent, open: Vec::new(), moved: 0 };
    removal.enter(name.to_owned())?;
    while !removal.open.is_empty() {
        if stop() {
            return Err(io::ErrorKind::Interrupted.into());
        }
        removal.step()?;
    }
    Ok(())
}

struct Level {
    directory: Dir,
    /// The directory's name in its parent.
    name: CString,
    rescans: usize,
}

struct Removal<'a> {
    parent: BorrowedFd<'a>,
    open: Vec<Level>,
    /// The next number to try when naming a directory that is moved up.
    moved: u64,
}

impl Removal<'_> {
    /// Returns the open directory at depth `levels`. Depth 0 is the parent of the tree being removed.
    fn parent_fd(&self, levels: usize) -> io::Result<BorrowedFd<'_>> {
        Ok(match levels.checked_sub(1).and_then(|level| self.open.get(level)) {
            Some(level) => level.directory.fd()?,
            None => self.parent,
        })
    }

    /// Handles the innermost directory's next entry, or leaves the directory if there is none.
    fn step(&mut self) -> io::Result<()> {
        let Some(level) = self.open.last_mut() else { return Ok(()) };
        match level.directory.read() {
            Some(entry) => {
                let entry = entry?;
                let name = entry.file_name();
                if is_dot_entry(name) || unlink(level.directory.fd()?, name)? {
                    return Ok(());
                }
                if self.open.len() < MAX_OPEN_DIRECTORIES {
                    self.enter(name.to_owned())
                } else {
                    self.move_up(name)
                }
            }
            None => self.leave(),
        }
    }

    fn enter(&mut self, name: CString) -> io::Result<()> {
        let parent_fd = self.parent_fd(self.open.len())?;
        make_writable(parent_fd, &name);
        let opened = openat(parent_fd, &name, DIRECTORY, Mode::empty());
        match opened {
            Ok(fd) => self.open.push(Level { directory: Dir::new(fd)?, name, rescans: 0 }),
            // Someone has replaced the directory. If something is still there, the next read of the parent
            // finds it.
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => {}
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Moves a directory from the innermost level to the outermost.
    fn move_up(&mut self, name: &CStr) -> io::Result<()> {
        loop {
            let from = self.parent_fd(self.open.len())?;
            let to = self.parent_fd(1)?;
            make_writable(from, name);
            let moved = renameat(from, name, to, format!(".removed-{}", self.moved));
            self.moved += 1;
            match moved {
                Ok(()) => {
                    // The outermost directory gained an entry, so reset its rescan count.
                    if let Some(outermost) = self.open.first_mut() {
                        outermost.rescans = 0;
                    }
                    return Ok(());
                }
                Err(Errno::NOENT) => return Ok(()),
                // The name is taken.
                Err(Errno::NOTEMPTY | Errno::EXIST | Errno::NOTDIR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Removes the innermost directory after all its entries were handled. Reads it again if it is not empty.
    fn leave(&mut self) -> io::Result<()> {
        let Some(mut level) = self.open.pop() else { return Ok(()) };
        match unlinkat(self.parent_fd(self.open.len())?, &level.name, AtFlags::REMOVEDIR) {
            Ok(()) | Err(Errno::NOENT) => Ok(()),
            Err(Errno::NOTEMPTY | Errno::EXIST) if level.rescans < MAX_RESCANS => {
                level.directory.rewind();
                level.rescans += 1;
                self.open.push(level);
                Ok(())
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// Removes an entry unless it is a directory. Returns false for a directory, and true if the entry is gone.
fn unlink(directory: BorrowedFd<'_>, name: &CStr) -> io::Result<bool> {
    match unlinkat(directory, name, AtFlags::empty()) {
        Ok(()) | Err(Errno::NOENT) => Ok(true),
        Err(Errno::ISDIR) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Makes a directory of this process's user writable, so that it can be emptied and moved. Root does not need
/// this.
fn make_writable(parent: BorrowedFd<'_>, name: &CStr) {
    if rustix::process::geteuid().is_root() {
        return;
    }
    // Goes through an O_PATH descriptor, because chmod on a name would follow symbolic links.
    if let Ok(place) = openat(parent, name, DIRECTORY | OFlags::PATH, Mode::empty()) {
        let path = format!("/proc/self/fd/{}", place.as_raw_fd());
        if let Err(error) = rustix::fs::chmod(path, Mode::from(0o700)) {
            tracing::debug!(%error, "cannot make a directory writable");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{nest, starved};
    use super::*;
    use std::ffi::OsStr;
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{PermissionsExt, symlink};

    #[test]
    fn a_tree_of_any_depth_is_removed_with_little_stack_and_few_descriptors() -> io::Result<()> {
        // Use memory if possible: on a busy disk this takes a minute.
        let memory = Path::new("/dev/shm");
        let dir = if memory.is_dir() { tempfile::tempdir_in(memory)? } else { tempfile::tempdir()? };
        let tree = dir.path().join("tree");
        fs::create_dir(&tree)?;
        nest(&tree, 20_000)?;
        starved(|| remove_tree(&tree))??;
        assert!(!tree.exists());
        remove_tree(&tree)?;
        remove_tree(&tree.join("x"))
    }

    #[test]
    fn names_kinds_and_permissions_do_not_matter_and_links_lead_nowhere() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let tree = dir.path().join("tree");
        let outside = dir.path().join("outside");
        fs::create_dir_all(tree.join("a/b"))?;
        fs::create_dir(&outside)?;
        fs::write(outside.join("kept"), "")?;
        symlink(&outside, tree.join("a/link"))?;
        for name in [&b"\xff\n\x01"[..], b"-rf", b"...", &[b'n'; 255]] {
            fs::create_dir(tree.join("a").join(OsStr::from_bytes(name)))?;
            fs::write(tree.join("a/b").join(OsStr::from_bytes(name)), "")?;
        }
        rustix::fs::mknodat(
            rustix::fs::CWD,
            tree.join("fifo"),
            rustix::fs::FileType::Fifo,
            Mode::empty(),
            0,
        )?;
        fs::set_permissions(tree.join("a/b"), Permissions::from_mode(0o0))?;
        fs::set_permissions(tree.join("a"), Permissions::from_mode(0o0))?;
        remove_tree(&tree)?;
        assert!(!tree.exists() && outside.join("kept").exists());
        // A symbolic link is removed, but not its target.
        symlink(&outside, &tree)?;
        remove_tree(&tree)?;
        assert!(!tree.is_symlink() && outside.join("kept").exists());
        Ok(())
    }

    #[test]
    fn a_stopped_removal_is_finished_by_the_next() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let tree = dir.path().join("tree");
        fs::create_dir(&tree)?;
        nest(&tree, 100)?;
        let steps = std::cell::Cell::new(0);
        let stopped = remove_tree_until(&tree, &|| steps.replace(steps.get() + 1) == 150);
        assert!(stopped.is_err_and(|error| error.kind() == io::ErrorKind::Interrupted) && tree.exists());
        remove_tree(&tree)?;
        assert!(!tree.exists());
        Ok(())
    }

    #[test]
    fn names_that_moved_directories_would_get_may_be_taken() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let tree = dir.path().join("tree");
        fs::create_dir_all(tree.join(".removed-0/x"))?;
        fs::write(tree.join(".removed-1"), "")?;
        // One of the nested trees has such a name too.
        fs::create_dir(tree.join(".removed-2"))?;
        nest(&tree.join(".removed-2"), 200)?;
        nest(&tree, 200)?;
        remove_tree(&tree)?;
        assert!(!tree.exists());
        Ok(())
    }
}
