//! Takes a runtime out of a release's archive.

use std::fs::{self, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use tar::Archive;
use tempfile::NamedTempFile;

/// Maximum size of what is in an archive, in bytes. Releases have about 200 MB.
const MAX_UNPACKED_BYTES: u64 = 1 << 30;

/// Unpacks `bin/node` and the license into a directory, and nothing else: actions bring their packages along.
/// Blocking.
///
/// # Errors
/// An I/O error, also if the archive is damaged. The directory has no `bin/node` then, unless it had one.
pub(super) fn unpack(archive: impl Read, into: &Path) -> io::Result<()> {
    // Jobs may run as any user, whatever this process's umask.
    for directory in [into, &into.join("bin")] {
        fs::create_dir_all(directory)?;
        fs::set_permissions(directory, Permissions::from_mode(0o755))?;
    }
    let mut archive = Archive::new(GzDecoder::new(archive).take(MAX_UNPACKED_BYTES));
    let mut node = None;
    for entry in archive.entries()? {
        let entry = entry?;
        // The first part is the name of the release.
        let path: PathBuf = entry.path()?.components().skip(1).collect();
        if !entry.header().entry_type().is_file() {
            continue;
        }
        if path == Path::new("LICENSE") {
            write(entry, into)?.persist(into.join(path))?;
        } else if path == Path::new("bin/node") {
            node = Some(write(entry, into)?);
        }
    }
    let node = node.ok_or_else(|| io::Error::other("the archive has no bin/node"))?;
    // Renamed last, because a directory with this file counts as complete.
    node.persist(into.join("bin/node"))?;
    Ok(())
}

/// Writes a file that is complete even after a power loss, once it is renamed.
fn write(mut from: impl Read, directory: &Path) -> io::Result<NamedTempFile> {
    let mut file = NamedTempFile::new_in(directory)?;
    io::copy(&mut from, &mut file)?;
    file.as_file().set_permissions(Permissions::from_mode(0o755))?;
    file.as_file().sync_all()?;
    Ok(file)
}
