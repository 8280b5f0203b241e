//! Relays the folders of a job to its rootless engine through FUSE.
//!
//! A plain mount would share the Unix sockets in those folders, and a socket carries descriptors. The engine can mount
//! `proc`, and the kernel lets any process with the node's user id 0 change global settings there. A socket on FUSE
//! belongs to FUSE's own inode, so it does not connect to the other side.

mod message;
mod nodes;
mod server;

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::chroot;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use init_system::relay;
use init_system::sys::files;
use init_system::sys::namespaces::{self, NETWORK};
use job_protocol::docker_wire::{ENGINE_ROOT, FUSE_DEVICE};

use self::server::Server;
use super::Context;
use super::folders::JobMounts;

/// The subcommand of the process that serves the folders.
pub const SUBCOMMAND: &str = "engine-folders";

/// The process that serves the folders. Dropping it ends that process.
pub struct FolderRelay {
    process: Child,
    /// The process ends with this connection. The engine's root may not send it a signal.
    connection: UnixStream,
}

impl FolderRelay {
    /// Mounts the folders below [`ENGINE_ROOT`]. `groups` are the `cgroup.procs` files of the job's limits.
    pub fn start(job: &JobMounts, (user, group): (u32, u32), groups: &[File]) -> io::Result<Self> {
        let (connection, other_end) = UnixStream::pair()?;
        let process = Command::new("/troupe-init")
            .args([SUBCOMMAND, &user.to_string(), &group.to_string()])
            .stdin(OwnedFd::from(other_end))
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()?;
        let mut relay = Self { process, connection };
        namespaces::send_descriptor(&relay.connection, job)?;
        if relay.connection.read_exact(&mut [0]).is_err() {
            let message = relay.process.stderr.take().map(io::read_to_string).transpose()?;
            return Err(io::Error::other(message.unwrap_or_default().trim().to_owned()));
        }
        // The job's groups do not allow the device, so the process joins them only now.
        let id = relay.process.id().to_string();
        groups.iter().try_for_each(|mut group| group.write_all(id.as_bytes()))?;
        // The engine gets this container's devices. Where this fails, its control groups still deny the device.
        let _removed = fs::remove_file(FUSE_DEVICE);
        Ok(relay)
    }
}

impl Drop for FolderRelay {
    fn drop(&mut self) {
        let _ended = self.connection.shutdown(Shutdown::Both).and_then(|()| self.process.wait());
    }
}

/// Mounts and serves the folders until the standard input ends. The arguments are the ids of the engine's root.
pub fn serve_folders(mut args: impl Iterator<Item = OsString>) -> io::Result<i32> {
    let mut id =
        || args.next().and_then(|text| text.to_str()?.parse().ok()).ok_or(io::ErrorKind::InvalidInput);
    let engine_root = (id()?, id()?);
    let mut helper = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let job = JobMounts::new(namespaces::receive_descriptor(&helper)?)?;
    let mut mounts = Vec::new();
    for (path, folder) in job.folders(&["/usr/local"], |_| true)? {
        let device = mount(&Path::new(ENGINE_ROOT).join(path.strip_prefix("/").unwrap_or(&path)));
        mounts.push((File::from(folder), device.context(&format!("mount the job's {}", path.display()))?));
    }
    drop(job);
    confine().context("give up the rights of the set-up")?;
    for (folder, device) in mounts {
        // After an error the device is closed, and the kernel fails every access to that folder.
        relay::spawn(move || drop(Server::new(folder, engine_root).run(device)))?;
    }
    helper.write_all(&[0])?;
    helper.read(&mut [0]).map(|_| 0)
}

/// Returns the device on which the requests for the new mount arrive.
fn mount(place: &Path) -> io::Result<File> {
    let device = OpenOptions::new().read(true).write(true).open(FUSE_DEVICE)?;
    fs::create_dir_all(place)?;
    namespaces::mount_fuse(&device, place)?;
    Ok(device)
}

/// Leaves this process nothing but its open files, and the rights of the job's root over them.
fn confine() -> io::Result<()> {
    namespaces::unshare(NETWORK)?;
    chroot("/proc/self/fd")?;
    std::env::set_current_dir("/")?;
    // The kernel has applied the caller's mask to each mode already.
    rustix::process::umask(rustix::fs::Mode::empty());
    files::keep_only_file_capabilities()
}
