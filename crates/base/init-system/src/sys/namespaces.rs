//! System calls for namespaces and mounts, and for passing a descriptor to another process.

use std::ffi::{CString, c_long};
use std::fs::File;
use std::io::{self, IoSlice, IoSliceMut, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use libc::MOUNT_ATTR_RDONLY;
use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, fstatfs, openat2};
pub use rustix::mount::MountPropagationFlags as Propagation;
use rustix::mount::{self, MountFlags, MoveMountFlags, OpenTreeFlags, UnmountFlags};
use rustix::net::{
    self, AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, SocketFlags, SocketType,
};
use rustix::process::{self, DumpableBehavior, Gid, Uid, WaitOptions};
use rustix::thread::{self, ThreadNameSpaceType, UnshareFlags};

use super::files;
use super::linux::check;

/// The kinds of namespaces.
pub const MOUNT: UnshareFlags = UnshareFlags::NEWNS;
pub const CGROUP: UnshareFlags = UnshareFlags::NEWCGROUP;
pub const HOST_NAME: UnshareFlags = UnshareFlags::NEWUTS;
pub const IPC: UnshareFlags = UnshareFlags::NEWIPC;
pub const USER: UnshareFlags = UnshareFlags::NEWUSER;
pub const PID: UnshareFlags = UnshareFlags::NEWPID;
pub const NETWORK: UnshareFlags = UnshareFlags::NEWNET;
/// A thread's root and working directory. It cannot enter a mount namespace while it shares them.
pub const DIRECTORIES: UnshareFlags = UnshareFlags::FS;

/// Moves the calling thread into new namespaces.
pub fn unshare(kinds: UnshareFlags) -> io::Result<()> {
    assert!(!kinds.contains(UnshareFlags::FILES));
    // SAFETY: all threads keep sharing their descriptors.
    Ok(unsafe { thread::unshare_unsafe(kinds) }?)
}

/// Moves the calling thread into a namespace, which must be of this kind.
pub fn enter(namespace: impl AsFd, kind: UnshareFlags) -> io::Result<()> {
    let kind = ThreadNameSpaceType::from_bits_retain(kind.bits());
    Ok(thread::move_into_thread_name_spaces(namespace.as_fd(), kind)?)
}

/// Opens the user namespace that owns a namespace.
pub fn owner(namespace: impl AsFd) -> io::Result<File> {
    // SAFETY: this request has no argument, and returns a new descriptor.
    unsafe { Ok(File::from_raw_fd(check(libc::ioctl(namespace.as_fd().as_raw_fd(), libc::NS_GET_USERNS))?)) }
}

/// Makes this process the root of its user namespace, without other groups. No process of that namespace can trace
/// it or take its descriptors. The process must have one thread, as it must to enter that namespace.
pub fn become_root() -> io::Result<()> {
    thread::set_thread_groups(&[])?;
    thread::set_thread_res_gid(Gid::ROOT, Gid::ROOT, Gid::ROOT)?;
    thread::set_thread_res_uid(Uid::ROOT, Uid::ROOT, Uid::ROOT)?;
    Ok(process::set_dumpable_behavior(DumpableBehavior::NotDumpable)?)
}

/// Makes the command start in new namespaces.
pub fn start_unshared(command: &mut Command, kinds: UnshareFlags) {
    // SAFETY: the closure makes one system call and allocates nothing.
    unsafe { command.pre_exec(move || unshare(kinds)) };
}

/// Makes the command start in the control groups of these open `cgroup.procs` files.
pub fn start_in_groups(command: &mut Command, groups: Arc<Vec<File>>) {
    // SAFETY: the closure only calls `write`, and allocates nothing.
    unsafe { command.pre_exec(move || groups.iter().try_for_each(|mut group| group.write_all(b"0"))) };
}

/// Waits for any child, and returns its id.
pub fn reap_child() -> io::Result<u32> {
    let (child, _) = process::wait(WaitOptions::empty())?.ok_or(io::ErrorKind::WouldBlock)?;
    Ok(child.as_raw_pid() as u32)
}

/// Opens a netlink socket that lists the sockets of this thread's network namespace.
pub fn open_socket_diagnostics() -> io::Result<File> {
    let protocol = Some(net::netlink::SOCK_DIAG);
    Ok(net::socket_with(AddressFamily::NETLINK, SocketType::RAW, SocketFlags::CLOEXEC, protocol)?.into())
}

/// Mounts a new file system that runs no programs and has no devices.
pub fn mount_new(kind: &str, at: &Path, options: &str) -> io::Result<()> {
    mount_with(kind, at, MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC, options)
}

/// Mounts a file system for all users, whose requests arrive on `device`. The kernel checks the permissions.
pub fn mount_fuse(device: &File, at: &Path) -> io::Result<()> {
    let options = "rootmode=40000,user_id=0,group_id=0,allow_other,default_permissions";
    mount_with(
        "fuse",
        at,
        MountFlags::NOSUID | MountFlags::NODEV,
        &format!("fd={},{options}", device.as_raw_fd()),
    )
}

fn mount_with(kind: &str, at: &Path, flags: MountFlags, options: &str) -> io::Result<()> {
    Ok(mount::mount(kind, at, kind, flags, CString::new(options)?.as_c_str())?)
}

/// Sets the propagation of a mount, and of all below it.
pub fn set_propagation(at: &Path, propagation: Propagation) -> io::Result<()> {
    Ok(mount::mount_change(at, propagation | Propagation::REC)?)
}

/// Makes a mount point the root directory, and detaches the old one with everything below it.
pub fn switch_root(new: &Path) -> io::Result<()> {
    std::env::set_current_dir(new)?;
    process::pivot_root(c".", c".")?;
    mount::unmount(c".", UnmountFlags::DETACH)?;
    std::env::set_current_dir("/")
}

/// Opens a path only to refer to it, so that a FIFO cannot block the call. Fails at any symbolic link.
fn locate(path: &Path) -> io::Result<File> {
    Ok(openat2(CWD, path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty(), ResolveFlags::NO_SYMLINKS)?.into())
}

/// A copy of a mount with all mounts below it, which belongs to no namespace yet.
pub struct Tree(File);

impl From<Tree> for File {
    /// No path leads from this folder to anything outside the tree, except through a symbolic link.
    fn from(tree: Tree) -> Self {
        tree.0
    }
}

impl Tree {
    /// Copies what is at a path without symbolic links.
    pub fn copy(path: &Path) -> io::Result<Self> {
        Self::copy_with(&locate(path)?, OpenTreeFlags::AT_RECURSIVE)
    }

    /// Like [`Self::copy`], but without the mounts below the path.
    pub fn copy_top(path: &Path) -> io::Result<Self> {
        Self::copy_with(&locate(path)?, OpenTreeFlags::empty())
    }

    /// Makes a mount of a symbolic link itself, which can cover any file but a folder.
    pub fn copy_link(path: &Path) -> io::Result<Self> {
        Self::copy_with(&files::refer_to(path)?, OpenTreeFlags::empty())
    }

    fn copy_with(found: &File, flags: OpenTreeFlags) -> io::Result<Self> {
        let copy =
            OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC | OpenTreeFlags::AT_EMPTY_PATH;
        Ok(Self(mount::open_tree(found, c"", copy | flags)?.into()))
    }

    pub fn is_directory(&self) -> bool {
        self.0.metadata().is_ok_and(|found| found.is_dir())
    }

    /// Returns whether the top mount is a file system of control groups, in either version.
    pub fn is_control_group(&self) -> io::Result<bool> {
        Ok(matches!(fstatfs(&self.0)?.f_type, libc::CGROUP_SUPER_MAGIC | libc::CGROUP2_SUPER_MAGIC))
    }

    pub fn into_read_only(self) -> io::Result<Self> {
        self.change(MOUNT_ATTR_RDONLY, 0, libc::AT_RECURSIVE)
    }

    /// Changes only the top mount.
    pub fn into_writable(self) -> io::Result<Self> {
        self.change(0, MOUNT_ATTR_RDONLY, 0)
    }

    fn change(self, set: u64, clear: u64, flags: i32) -> io::Result<Self> {
        let tree = c_long::from(self.0.as_raw_fd());
        let flags = c_long::from(flags | libc::AT_EMPTY_PATH);
        let change = libc::mount_attr { attr_set: set, attr_clr: clear, propagation: 0, userns_fd: 0 };
        let size = size_of_val(&change);
        // SAFETY: `change` lives through the call, and the path is static.
        check(unsafe {
            libc::syscall(libc::SYS_mount_setattr, tree, c"".as_ptr(), flags, &raw const change, size)
        })?;
        Ok(self)
    }

    /// Mounts the tree at a path without symbolic links.
    pub fn attach(self, path: &Path) -> io::Result<()> {
        let flags = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
        Ok(mount::move_mount(&self.0, c"", locate(path)?, c"", flags)?)
    }
}

pub fn send_descriptor(socket: &UnixStream, file: impl AsFd) -> io::Result<()> {
    let files = [file.as_fd()];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&files));
    net::sendmsg(socket, &[IoSlice::new(&[0])], &mut control, SendFlags::empty())?;
    Ok(())
}

pub fn receive_descriptor(socket: &UnixStream) -> io::Result<OwnedFd> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    net::recvmsg(socket, &mut [IoSliceMut::new(&mut [0])], &mut control, RecvFlags::CMSG_CLOEXEC)?;
    let file = control.drain().find_map(|message| match message {
        RecvAncillaryMessage::ScmRights(mut files) => files.next(),
        _ => None,
    });
    file.ok_or_else(|| io::Error::other("the message has no descriptor"))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn descriptor_arrives_and_a_message_without_one_is_refused() -> io::Result<()> {
        let (mut sender, receiver) = UnixStream::pair()?;
        let file = tempfile::tempfile()?;
        send_descriptor(&sender, &file)?;
        assert_eq!(File::from(receive_descriptor(&receiver)?).metadata()?.ino(), file.metadata()?.ino());
        sender.write_all(&[0])?;
        assert!(receive_descriptor(&receiver).is_err());
        Ok(())
    }
}
