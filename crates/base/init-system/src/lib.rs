//! What the parts of `troupe-init` share: system calls, sockets and threads.

#[cfg(target_os = "linux")]
pub mod forward;
#[cfg(target_os = "linux")]
pub mod http_head;
#[cfg_attr(unix, path = "launch/unix.rs")]
#[cfg_attr(windows, path = "launch/windows.rs")]
pub mod launch;
#[cfg(target_os = "linux")]
pub mod parallel;
#[cfg(target_os = "linux")]
pub mod relay;
pub mod sys;
