//! Recognises errors that are the machine's fault, not the job's: its disk is full or failing.

use std::io;

/// The init's exit code when a full or failing disk kept it from writing. The job's result is then unknown.
pub const DISK_FAILURE_EXIT_CODE: i32 = 74;
/// The error number for an I/O error. It is the same on all Unix systems.
const EIO: i32 = 5;

#[must_use]
pub fn is_disk_failure(error: &io::Error) -> bool {
    let full = matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::ReadOnlyFilesystem
    );
    full || cfg!(unix) && error.raw_os_error() == Some(EIO)
}
