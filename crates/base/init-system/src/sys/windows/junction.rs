//! Creates junctions, which are the links to directories that need no privilege.

use std::fs::{self, File};
use std::io;
use std::os::windows::fs::OpenOptionsExt;
use std::os::windows::io::AsRawHandle;
use std::path::Path;
use std::ptr::null_mut;

use windows_sys::Win32::System::IO::DeviceIoControl;

use super::{check, wide};

const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;
const FSCTL_SET_REPARSE_POINT: u32 = 0x0009_00A4;
const IO_REPARSE_TAG_MOUNT_POINT: u32 = 0xA000_0003;

/// `target` must begin with a drive. Leaves nothing at `path` if it fails.
pub fn create_junction(path: &Path, target: &Path) -> io::Result<()> {
    // The kernel does not resolve `..` in a junction's target.
    let data = reparse_data(&std::path::absolute(target)?)?;
    fs::create_dir(path)?;
    set_reparse_point(path, &data).or_else(|error| fs::remove_dir(path).and(Err(error)))
}

/// Returns a `REPARSE_DATA_BUFFER` with the target twice: as the kernel names it, and as people do.
fn reparse_data(target: &Path) -> io::Result<Vec<u8>> {
    let for_kernel = wide(format!(r"\??\{}", target.display()));
    let for_people = wide(target);
    // Each name has an offset and a length. The length leaves its final zero out.
    let places = [0, for_kernel.len() - 1, for_kernel.len(), for_people.len() - 1];
    let body_length = places.len() + for_kernel.len() + for_people.len();
    let reserved = 0;
    let mut data = IO_REPARSE_TAG_MOUNT_POINT.to_le_bytes().to_vec();
    for units in [body_length, reserved].into_iter().chain(places) {
        let bytes = u16::try_from(2 * units).map_err(|_| io::ErrorKind::InvalidFilename)?;
        data.extend(bytes.to_le_bytes());
    }
    data.extend(for_kernel.into_iter().chain(for_people).flat_map(u16::to_le_bytes));
    Ok(data)
}

fn set_reparse_point(path: &Path, data: &[u8]) -> io::Result<()> {
    let directory = File::options().write(true).custom_flags(FILE_FLAG_BACKUP_SEMANTICS).open(path)?;
    let mut returned = 0;
    // SAFETY: the handle and `data` live through the call, which is synchronous and has no output.
    check(unsafe {
        DeviceIoControl(
            directory.as_raw_handle(),
            FSCTL_SET_REPARSE_POINT,
            data.as_ptr().cast(),
            data.len() as u32,
            null_mut(),
            0,
            &mut returned,
            null_mut(),
        )
    })?;
    // An emulator may report a success and leave an ordinary directory.
    if path.is_symlink() { Ok(()) } else { Err(io::ErrorKind::Unsupported.into()) }
}
