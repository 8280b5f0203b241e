//! The system calls that take a path or an address: the filter that stops at them, and how to read their arguments.

use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use init_system::sys::ptrace;
use job_protocol::trace::Access::{self, Listed, Measured, Read, Seen};
use libc::{AT_FDCWD, sock_filter};

use self::Place::{Address, At, Descriptor, Path};

/// Where a call has a path or an address, by the index of the argument.
#[derive(Clone, Copy)]
enum Place {
    Path(usize),
    /// A directory's descriptor, followed by a path relative to it.
    At(usize),
    Descriptor,
    /// A socket's address, followed by its length.
    Address(usize),
}

/// What a call does with a file that counts as read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Handling {
    Opens,
    Links,
    /// A directory can then be read under another name.
    Moves,
}

struct Calls {
    x86_64: &'static [u32],
    aarch64: &'static [u32],
    access: Access,
    handling: Handling,
    places: &'static [Place],
}

const fn calls(
    x86_64: &'static [u32],
    aarch64: &'static [u32],
    access: Access,
    places: &'static [Place],
) -> Calls {
    Calls { x86_64, aarch64, access, handling: Handling::Opens, places }
}

/// The numbers are from Linux's `syscall_64.tbl` for x86 and from its generic `unistd.h`.
const CALLS: [Calls; 16] = [
    // open, execve, truncate, creat
    calls(&[2, 59, 76, 85], &[221, 45], Read, &[Path(0)]),
    // openat, execveat, openat2
    calls(&[257, 322, 437], &[56, 281, 437], Read, &[At(0)]),
    // link
    Calls { handling: Handling::Links, ..calls(&[86], &[], Read, &[Path(0), Path(1)]) },
    // linkat
    Calls { handling: Handling::Links, ..calls(&[265], &[37], Read, &[At(0), At(2)]) },
    // rename
    Calls { handling: Handling::Moves, ..calls(&[82], &[], Read, &[Path(0), Path(1)]) },
    // renameat, renameat2
    Calls { handling: Handling::Moves, ..calls(&[264, 316], &[38, 276], Read, &[At(0), At(2)]) },
    // stat, lstat
    calls(&[4, 6], &[], Measured, &[Path(0)]),
    // newfstatat, statx
    calls(&[262, 332], &[79, 291], Measured, &[At(0)]),
    // access, chdir, mkdir, rmdir, unlink, readlink, chmod, chown, lchown, utime, mknod, statfs, utimes,
    // and those for extended attributes
    calls(
        &[21, 80, 83, 84, 87, 89, 90, 92, 94, 132, 133, 137, 235, 188, 189, 191, 192, 194, 195, 197, 198],
        &[49, 43, 5, 6, 8, 9, 11, 12, 14, 15],
        Seen,
        &[Path(0)],
    ),
    // mkdirat, mknodat, fchownat, futimesat, unlinkat, readlinkat, fchmodat, faccessat, utimensat,
    // faccessat2, fchmodat2
    calls(
        &[258, 259, 260, 261, 263, 267, 268, 269, 280, 439, 452],
        &[34, 33, 54, 35, 78, 53, 48, 88, 439, 452],
        Seen,
        &[At(0)],
    ),
    // symlink, inotify_add_watch
    calls(&[88, 254], &[27], Seen, &[Path(1)]),
    // symlinkat
    calls(&[266], &[36], Seen, &[At(1)]),
    // getdents
    calls(&[78], &[], Listed, &[Descriptor]),
    // getdents64
    calls(&[217], &[61], Listed, &[Descriptor]),
    // connect
    calls(&[42], &[203], Seen, &[Address(1)]),
    // sendto
    calls(&[44], &[206], Seen, &[Address(4)]),
];

/// The architecture as seccomp names it. On any other, every call stops and counts as untraceable.
const ARCHITECTURE: u32 = if cfg!(target_arch = "aarch64") { 0xC000_00B7 } else { 0xC000_003E };
/// Its operations would bypass the filter. Programs fall back to ordinary calls if the kernel lacks it.
const IO_URING_SETUP: u32 = 425;
const IO_URING_ENTER: u64 = 426;
/// Numbers from here on belong to the x32 ABI.
const FIRST_FOREIGN_CALL: u32 = 0x4000_0000;
const PAGE_BYTES: u64 = 4096;

impl Calls {
    fn numbers(&self) -> &'static [u32] {
        if cfg!(target_arch = "aarch64") { self.aarch64 } else { self.x86_64 }
    }
}

pub(super) fn filter() -> Vec<sock_filter> {
    const LOAD: u32 = libc::BPF_LD | libc::BPF_W | libc::BPF_ABS;
    const IF_EQUAL: u32 = libc::BPF_JMP | libc::BPF_JEQ;
    const IF_AT_LEAST: u32 = libc::BPF_JMP | libc::BPF_JGE;
    const RETURN: u32 = libc::BPF_RET;
    const TRACE: u32 = libc::SECCOMP_RET_TRACE;
    const ALLOW: u32 = libc::SECCOMP_RET_ALLOW;
    const FAIL_WITH_ENOSYS: u32 = libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32;
    // `jt` and `jf` count the instructions to skip if a comparison is true or false.
    let plain = |code: u32, k| sock_filter { code: code as u16, jt: 0, jf: 0, k };
    let return_if =
        |code, value, action| [sock_filter { jf: 1, ..plain(code, value) }, plain(RETURN, action)];
    // Offset 4 holds the architecture, and offset 0 the call's number.
    let is_native = sock_filter { jt: 1, ..plain(IF_EQUAL, ARCHITECTURE) };
    let mut program = vec![plain(LOAD, 4), is_native, plain(RETURN, TRACE), plain(LOAD, 0)];
    program.extend(return_if(IF_AT_LEAST, FIRST_FOREIGN_CALL, TRACE));
    program.extend(return_if(IF_EQUAL, IO_URING_SETUP, FAIL_WITH_ENOSYS));
    program
        .extend(CALLS.iter().flat_map(Calls::numbers).flat_map(|number| return_if(IF_EQUAL, *number, TRACE)));
    program.push(plain(RETURN, ALLOW));
    program
}

/// Does the filter's work for a process that enters a call without one. Returns whether the filter would stop it.
pub(super) fn filter_by_hand(pid: i32, architecture: u32, number: u64) -> bool {
    let is_listed = CALLS.iter().flat_map(Calls::numbers).any(|known| u64::from(*known) == number);
    if architecture == ARCHITECTURE && number == u64::from(IO_URING_SETUP) {
        // If this fails, the use of the ring counts as untraceable.
        drop(refuse_io_uring(pid));
    }
    is_listed
        || architecture != ARCHITECTURE
        || number >= FIRST_FOREIGN_CALL.into()
        || number == IO_URING_ENTER
}

/// Sets a reserved field of the call's `io_uring_params`, so that Linux refuses it. Unlike a change to the registers, that
/// is the same on all architectures.
fn refuse_io_uring(pid: i32) -> io::Result<()> {
    const RESERVED_OFFSET: u64 = 28;
    let (_, _, [_, parameters, ..]) = ptrace::current_call(pid)?;
    let memory = File::options().write(true).open(format!("/proc/{pid}/mem"))?;
    memory.write_all_at(&[1], parameters.saturating_add(RESERVED_OFFSET))
}

pub(super) struct UsedPath {
    /// Absolute. A relative path begins with the link in `/proc/self` that it is relative to.
    pub(super) path: PathBuf,
    pub(super) access: Access,
    pub(super) handling: Handling,
}

pub(super) enum Used {
    Path(UsedPath),
    Peer(SocketAddr),
}

/// Returns the paths or the address of the call at which a process has stopped.
pub(super) fn read_call(pid: i32) -> io::Result<Vec<Used>> {
    let (architecture, number, arguments) = ptrace::current_call(pid)?;
    let found = CALLS.iter().find(|calls| calls.numbers().iter().any(|known| u64::from(*known) == number));
    let calls = found.filter(|_| architecture == ARCHITECTURE).ok_or(io::ErrorKind::Unsupported)?;
    let directory = |descriptor: i32| match descriptor {
        AT_FDCWD => PathBuf::from("/proc/self/cwd"),
        descriptor => PathBuf::from(format!("/proc/self/fd/{descriptor}")),
    };
    let mut all = Vec::new();
    for place in calls.places {
        let path = match *place {
            Address(at) => {
                all.extend(read_address(pid, arguments[at], arguments[at + 1] as u32)?.map(Used::Peer));
                None
            }
            Descriptor => Some(directory(arguments[0] as i32)),
            Path(at) => read_text(pid, arguments[at])?.map(|path| directory(AT_FDCWD).join(path)),
            At(at) => {
                read_text(pid, arguments[at + 1])?.map(|path| directory(arguments[at] as i32).join(path))
            }
        };
        all.extend(
            path.map(|path| Used::Path(UsedPath { path, access: calls.access, handling: calls.handling })),
        );
    }
    Ok(all)
}

/// Reads a `sockaddr` from a process's memory. Returns None unless it is one of the Internet.
fn read_address(pid: i32, address: u64, length: u32) -> io::Result<Option<SocketAddr>> {
    if address == 0 {
        return Ok(None);
    }
    let mut bytes = [0; 24];
    let known = bytes.len().min(length as usize);
    File::open(format!("/proc/{pid}/mem"))?.read_exact_at(&mut bytes[..known], address)?;

    let [family_0, family_1, port_0, port_1, a, b, c, d, v6 @ ..] = bytes;
    let ip = match i32::from(u16::from_ne_bytes([family_0, family_1])) {
        libc::AF_INET => IpAddr::from([a, b, c, d]),
        libc::AF_INET6 => IpAddr::from(v6).to_canonical(),
        _ => return Ok(None),
    };
    Ok(Some(SocketAddr::new(ip, u16::from_be_bytes([port_0, port_1]))))
}

/// Reads a path from a process's memory. Returns None if there is none: the call then concerns a descriptor, which
/// was recorded when it was opened.
fn read_text(pid: i32, mut address: u64) -> io::Result<Option<OsString>> {
    if address == 0 {
        return Ok(None);
    }
    let memory = File::open(format!("/proc/{pid}/mem"))?;
    let mut text = Vec::new();
    // Page by page, because the next one may not exist. Linux refuses paths that are longer than a page.
    for _ in 0..2 {
        let mut page = vec![0; (PAGE_BYTES - address % PAGE_BYTES) as usize];
        memory.read_exact_at(&mut page, address)?;
        let end = page.iter().position(|byte| *byte == 0);
        text.extend(&page[..end.unwrap_or(page.len())]);
        if end.is_some() {
            break;
        }
        address += page.len() as u64;
    }
    Ok((!text.is_empty()).then(|| OsString::from_vec(text)))
}
