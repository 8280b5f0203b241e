//! Chooses a fallback home directory for a user whose `HOME` is missing or not writable.

use std::ffi::OsStr;
use std::fs::{self, OpenOptions};
use std::io::ErrorKind;
use std::path::Path;

/// The home directory to use in place of the container's. None if the container's can be used.
pub fn fallback_home() -> Option<&'static str> {
    let home = std::env::var_os("HOME").unwrap_or_default();
    (!is_usable(&home)).then_some("/tmp")
}

/// Returns whether `home` is writable, creating it if needed. A home directory on a read-only root file
/// system also counts as usable, because steps may need its files.
fn is_usable(home: &OsStr) -> bool {
    if home.is_empty() || fs::create_dir_all(home).is_err() {
        return false;
    }
    let probe = Path::new(home).join(format!(".troupe-{}", std::process::id()));
    match OpenOptions::new().write(true).create_new(true).open(&probe) {
        Ok(_) => fs::remove_file(probe).is_ok(),
        Err(error) => error.kind() == ErrorKind::ReadOnlyFilesystem && home != "/",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn home_directory_is_created_or_rejected() -> std::io::Result<()> {
        let dir = tempfile::tempdir()?;
        let home = dir.path().join("github/home");
        assert!(is_usable(home.as_os_str()) && home.read_dir()?.next().is_none());
        let file = dir.path().join("file");
        fs::write(&file, "")?;
        for home in ["".as_ref(), file.as_os_str(), file.join("home").as_os_str()] {
            assert!(!is_usable(home), "{home:?}");
        }
        Ok(())
    }
}
