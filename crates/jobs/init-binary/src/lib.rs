//! Installs the embedded init where containers can mount it.
//!
//! Only `node` and tests depend on this crate, so that no other crate waits for the init or compiles again with it.

use std::fs::{self, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use sha2::{Digest, Sha256};

static BYTES: &[u8] = include_bytes!(env!("INIT_PROGRAM"));
static NAME: LazyLock<String> =
    LazyLock::new(|| format!("troupe-init-{}", hex::encode(&Sha256::digest(BYTES)[..8])));

const DIRECTORY: &str = "bin";

/// Returns where [`install`] puts the init.
#[must_use]
pub fn path(data_dir: &Path) -> PathBuf {
    data_dir.join(DIRECTORY).join(&*NAME)
}

/// Installs the init atomically as `DATA/bin/troupe-init-<hash>` with mode 0755, and returns its path.
/// Idempotent. Blocking.
///
/// # Errors
/// Fails if the directory cannot be written.
pub fn install(data_dir: &Path) -> io::Result<PathBuf> {
    let dir = data_dir.join(DIRECTORY);
    fs::create_dir_all(&dir)?;
    let path = path(data_dir);
    if fs::read(&path).is_ok_and(|there| there == BYTES) {
        return Ok(path);
    }
    let mut file = tempfile::NamedTempFile::new_in(&dir)?;
    file.write_all(BYTES)?;
    file.as_file().set_permissions(Permissions::from_mode(0o755))?;
    file.as_file().sync_all()?;
    file.persist(&path)?;
    Ok(path)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn installed_init_runs_without_a_dynamic_loader() -> io::Result<()> {
        let data = tempfile::tempdir()?;
        // With this variable, a loader would list the program's libraries instead of running it.
        let output = Command::new(install(data.path())?).env("LD_TRACE_LOADED_OBJECTS", "1").output()?;
        assert!(output.stderr.starts_with(b"troupe-init: usage:"), "{output:?}");
        Ok(())
    }
}
