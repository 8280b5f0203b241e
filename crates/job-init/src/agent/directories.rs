//! The agent's files: a numbered directory for each machine, and `tools` and `chunks` for all of them.
//!
//! A machine gets the lowest free number. Jobs so see the same paths each time, which the keys of caches need, and short
//! ones, which Windows needs.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::cannot;
use crate::sys;

/// In a machine's directory. It is removed last, so `list` names a machine for as long as anything of it is left.
const NAME_FILE: &str = "name";

pub struct AgentDirectory(pub PathBuf);

impl AgentDirectory {
    pub fn of_program() -> io::Result<Self> {
        let program = std::env::current_exe()?;
        // Tools report paths with links resolved, such as /private/tmp on macOS. On Windows the result would be a path that
        // many programs refuse.
        let program = if cfg!(unix) { program.canonicalize()? } else { program };
        Ok(Self(program.parent().ok_or(ErrorKind::NotFound)?.to_owned()))
    }

    /// Returns the name and the directory of each machine.
    pub fn machines(&self) -> io::Result<Vec<(String, PathBuf)>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(&self.0).map_err(cannot("list", &self.0))? {
            let directory = entry?.path();
            found.extend(fs::read_to_string(directory.join(NAME_FILE)).ok().map(|name| (name, directory)));
        }
        Ok(found)
    }

    pub fn find(&self, name: &str) -> io::Result<Option<PathBuf>> {
        Ok(self.machines()?.into_iter().find(|(known, _)| known == name).map(|(_, directory)| directory))
    }

    /// Creates the directory of a new machine.
    pub fn add(&self, name: &str) -> io::Result<PathBuf> {
        if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
            return Err(io::Error::other(format!("invalid name {name:?}: expected letters, digits and -")));
        }
        let new = self.0.join(format!("new-{name}"));
        fs::create_dir_all(&new).map_err(cannot("create", &new))?;
        sys::set_mode(&new, 0o700)?;
        fs::write(new.join(NAME_FILE), name)?;
        for number in 1.. {
            let directory = self.0.join(number.to_string());
            // This fails if the directory has any file, so two agents cannot get the same one.
            match fs::rename(&new, &directory) {
                Ok(()) => return Ok(directory),
                Err(_) if directory.exists() => {}
                Err(error) => return Err(cannot("create", &directory)(error)),
            }
        }
        Err(ErrorKind::StorageFull.into())
    }
}

pub fn remove_machine(directory: &Path) -> io::Result<()> {
    #[cfg(unix)]
    super::mounts::unmount_below(directory)?;
    for entry in fs::read_dir(directory).into_iter().flatten() {
        let path = entry?.path();
        if !path.ends_with(NAME_FILE) {
            remove(&path).or_else(|error| remove_as_root(&path).ok_or(error))?;
        }
    }
    remove(directory)
}

/// A job that may use sudo can leave files of root.
fn remove_as_root(path: &Path) -> Option<()> {
    let mut sudo = std::process::Command::new("sudo");
    (cfg!(unix) && sudo.args(["-n", "rm", "-rf", "--"]).arg(path).output().ok()?.status.success())
        .then_some(())
}

/// Removes a file, a link or a whole directory, also if parts of it are read-only. No error if it is missing.
pub fn remove(path: &Path) -> io::Result<()> {
    let Ok(found) = fs::symlink_metadata(path) else { return Ok(()) };
    // A link to a directory is a directory on Windows.
    let once = || fs::remove_file(path).or_else(|_| fs::remove_dir_all(path));
    let removed = once().or_else(|_| {
        make_writable(path, &found);
        once()
    });
    match removed {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(cannot("remove", path)(error)),
        _ => Ok(()),
    }
}

/// What fails here shows in the removal that follows.
fn make_writable(top: &Path, found: &fs::Metadata) {
    let mut left = vec![(top.to_owned(), found.clone())];
    while let Some((path, found)) = left.pop() {
        if found.is_dir() {
            drop(sys::set_mode(&path, 0o700));
            let entries = fs::read_dir(&path).into_iter().flatten().flatten();
            left.extend(entries.filter_map(|entry| Some((entry.path(), entry.metadata().ok()?))));
        }
        #[cfg(windows)]
        if !found.is_symlink() && found.permissions().readonly() {
            let mut permissions = found.permissions();
            #[expect(
                clippy::permissions_set_readonly_false,
                reason = "on Windows this gives nobody else a right"
            )]
            permissions.set_readonly(false);
            drop(fs::set_permissions(&path, permissions));
        }
    }
}
