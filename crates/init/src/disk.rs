//! Recognises errors that are the machine's fault, not the job's: its disk is full or failing.

use std::io;

/// Exit code of the init when it could not write because of such an error. The result of the job is then
/// unknown.
pub const FAILED: i32 = 74;
/// The same on all architectures that Troupe supports.
const EIO: i32 = 5;

#[must_use]
pub fn is_disk_failure(error: &io::Error) -> bool {
    let full = matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::ReadOnlyFilesystem
    );
    full || error.raw_os_error() == Some(EIO)
}
