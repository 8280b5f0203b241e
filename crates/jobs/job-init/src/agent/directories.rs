//! The agent's files: a numbered directory for each machine, and `tools` and `chunks` for all of them.
//!
//! A machine gets the lowest free number. Jobs so see the same paths each time, which the keys of caches need, and short
//! ones, which Windows needs.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use init_system::sys;

use super::cannot;

/// In a machine's directory. It is removed last, so `list` names a machine until it is gone or moved aside.
const NAME_FILE: &str = "name";
/// With a number, names the directory of a machine that could not be removed.
const LEFTOVER_PREFIX: &str = "leftover-";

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
            if is_leftover(&directory) {
                continue;
            }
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
        // Without its name, nothing would ever delete the directory.
        fs::write(new.join(NAME_FILE), name).inspect_err(|_| drop(remove(&new)))?;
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

    /// Removes a machine's directory. What cannot be removed is moved aside, so that the next job gets the same path.
    pub fn remove_machine(&self, name: &str, directory: &Path) -> io::Result<()> {
        let Err(error) = remove_machine_files(directory) else { return Ok(()) };
        // A new directory for all leftovers could not be created on a full disk.
        let aside = (1..u32::MAX)
            .map(|number| self.0.join(format!("{LEFTOVER_PREFIX}{number}")))
            .find(|path| !path.exists());
        // The supervisor and `delete` may both get here, and the number may belong to the next machine by then.
        match self.find(name)?.zip(aside) {
            Some((directory, aside)) => fs::rename(directory, aside).map_err(|_| error),
            None => Ok(()),
        }
    }

    /// Tries again to remove what was moved aside, and returns what is still there.
    pub fn sweep_leftovers(&self) -> Vec<PathBuf> {
        let stays = |path: &PathBuf| {
            #[cfg(unix)]
            if super::mounts::may_have_mounts(path) {
                return true;
            }
            // This runs every few seconds, and a host may report each refused sudo to its administrator.
            fs::remove_dir_all(path).is_err() && path.exists()
        };
        let all = fs::read_dir(&self.0).into_iter().flatten().flatten().map(|entry| entry.path());
        let mut left = Vec::from_iter(all.filter(|path| is_leftover(path)).filter(stays));
        left.sort();
        left
    }
}

fn is_leftover(path: &Path) -> bool {
    let number = path.file_name().and_then(|name| name.to_str()?.strip_prefix(LEFTOVER_PREFIX));
    number.is_some_and(|number| number.parse::<u32>().is_ok())
}

fn remove_machine_files(directory: &Path) -> io::Result<()> {
    #[cfg(unix)]
    super::mounts::unmount_below(directory)?;
    let mut result = Ok(());
    for entry in fs::read_dir(directory).into_iter().flatten() {
        let path = entry?.path();
        if !path.ends_with(NAME_FILE) {
            let removed = remove(&path).or_else(|error| remove_as_root(&path).ok_or(error));
            result = result.and(removed.inspect_err(|_| remove_own_files(&path)));
        }
    }
    result.and_then(|()| remove(directory))
}

/// Removes each file that this user may remove. [`remove`] stops at the first other one, and could leave secrets behind.
fn remove_own_files(top: &Path) {
    let mut left = vec![top.to_owned()];
    while let Some(path) = left.pop() {
        if fs::symlink_metadata(&path).is_ok_and(|found| found.is_dir()) {
            left.extend(fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path()));
        } else {
            drop(fs::remove_file(path));
        }
    }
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
