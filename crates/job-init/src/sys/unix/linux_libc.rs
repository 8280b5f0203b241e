//! The part of the crate `libc` that `unix` uses, for 64-bit Linux on x86-64 and Arm.

#![allow(non_camel_case_types, reason = "these are the names of C")]

use std::ffi::c_char;

pub const SIGHUP: i32 = 1;
pub const SIGINT: i32 = 2;
pub const SIGQUIT: i32 = 3;
pub const SIGKILL: i32 = 9;
pub const SIGTERM: i32 = 15;
pub const SIGCONT: i32 = 18;
pub const SIGSTOP: i32 = 19;
pub const SIG_DFL: usize = 0;
pub const CLOCK_BOOTTIME: i32 = 7;
pub const O_RDWR: i32 = 2;
pub const O_NOCTTY: i32 = 0x100;
pub const O_NONBLOCK: i32 = 0x800;
pub const O_CLOEXEC: i32 = 0x8_0000;
pub const P_PID: u32 = 1;
pub const WEXITED: i32 = 4;
pub const WNOWAIT: i32 = 0x0100_0000;
pub const CLD_STOPPED: i32 = 5;
pub const RLIMIT_NOFILE: i32 = 7;
pub const TIOCSCTTY: u64 = 0x540E;
pub const TIOCSWINSZ: u64 = 0x5414;
pub const PR_SET_CHILD_SUBREAPER: i32 = 36;
pub const _SC_PAGESIZE: i32 = 30;
pub const _SC_PHYS_PAGES: i32 = 85;

#[repr(C)]
pub struct timespec {
    pub tv_sec: i64,
    pub tv_nsec: i64,
}

#[repr(C)]
pub struct rlimit {
    pub rlim_cur: u64,
    pub rlim_max: u64,
}

#[repr(C)]
pub struct winsize {
    pub ws_row: u16,
    pub ws_col: u16,
    pub ws_xpixel: u16,
    pub ws_ypixel: u16,
}

#[repr(C, align(8))]
pub struct siginfo_t {
    si_signo: i32,
    si_errno: i32,
    pub si_code: i32,
    rest: [i32; 29],
}

unsafe extern "C" {
    pub fn clock_gettime(clock: i32, time: *mut timespec) -> i32;
    pub fn getrlimit(resource: i32, limits: *mut rlimit) -> i32;
    pub fn getsid(pid: i32) -> i32;
    pub fn grantpt(fd: i32) -> i32;
    pub fn ioctl(fd: i32, request: u64, ...) -> i32;
    pub fn kill(pid: i32, signal: i32) -> i32;
    pub fn posix_openpt(flags: i32) -> i32;
    pub fn prctl(option: i32, ...) -> i32;
    pub fn ptsname(fd: i32) -> *mut c_char;
    pub fn setrlimit(resource: i32, limits: *const rlimit) -> i32;
    pub fn setsid() -> i32;
    pub fn signal(signal: i32, handler: usize) -> usize;
    pub fn sysconf(name: i32) -> i64;
    pub fn unlockpt(fd: i32) -> i32;
    pub fn waitid(kind: u32, id: u32, info: *mut siginfo_t, options: i32) -> i32;
    pub fn waitpid(pid: i32, status: *mut i32, options: i32) -> i32;
}
