//! Installs the embedded init where containers can mount it.

use std::fs::{self, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};

const BYTES: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/troupe-init"));

const DIRECTORY: &str = "bin";

/// Returns where [`install`] puts the init.
#[must_use]
pub fn path(data_dir: &Path) -> PathBuf {
    data_dir.join(DIRECTORY).join(format!("troupe-init-{}", hex::encode(&Sha256::digest(BYTES)[..8])))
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
