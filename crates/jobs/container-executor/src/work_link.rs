//! Reaches the work folder inside a job's container: through a descriptor from its init, or as a copy once it has ended.

use std::io::{self, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use common::Backoff;
use containers::Error;
use job_protocol::work_wire::{SOCKET, WORK_FOLDER};
use rustix::fs::{FileType, Mode, OFlags};
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags};
use safe_fs::Location;
use tokio::io::Interest;
use tokio::net::UnixStream;
use traced::blocking;

use super::container_files::ContainerFiles;
use super::machine::ContainerMachine;

/// The init listens within milliseconds of its start, but a job can remove the socket.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_BACKOFF: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(20));
/// An init that answers within this time saves a request to the engine.
const USUAL_WAIT: Duration = Duration::from_millis(100);

/// The folders of its container that the init has opened for the node.
struct OpenFolders {
    work: OwnedFd,
    root: Option<OwnedFd>,
}

/// Connects the machine's folders, if they are in its container. That container must not be paused.
pub(super) async fn connect(machine: &ContainerMachine) -> Result<(), Error> {
    if !machine.folders.are_in_container() {
        return Ok(());
    }
    let attached = attach(machine).await;
    attached.map_err(|error| Error::Machine { action: "open the job's workspace", why: error.into() })
}

/// Connects the folders of a container that this node has adopted. If that fails, the job goes on, and only what needs
/// its files fails.
pub(super) async fn reconnect(machine: &ContainerMachine) {
    if !machine.folders.workspace.is_reachable()
        && let Err(error) = connect(machine).await
    {
        tracing::warn!(attempt = %machine.attempt, %error, "cannot reach the files of an adopted job");
    }
}

async fn attach(machine: &ContainerMachine) -> io::Result<()> {
    let ended = async {
        tokio::time::sleep(USUAL_WAIT).await;
        machine.wait().await
    };
    let received = tokio::select! {
        biased;
        received = tokio::time::timeout(TIMEOUT, ask_until_answered(&machine.directories.control)) => Some(received?),
        exit = ended => match exit {
            Ok(_) => None,
            // The attempt ends with the engine's error.
            Err(_) => return Ok(()),
        },
    };
    let Some(OpenFolders { work, root }) = received else {
        return copy_from_ended_container(machine).await;
    };
    machine.folders.attach(work);
    if let Some(root) = root {
        machine.folders.root.set_location(Location::Beneath(Arc::new(root), ".".into()));
    }

    let directories = machine.directories.clone();
    let temp = machine.folders.temp.clone();
    blocking(move || {
        if directories.temp.read_dir()?.next().is_some() {
            safe_fs::merge_tree(&directories.temp, temp.open()?.as_fd(), None)?;
            // A node that restarts must not copy them again.
            directories.temp.read_dir()?.try_for_each(|entry| safe_fs::remove_tree(&entry?.path()))?;
        }
        Ok(())
    })
    .await
}

async fn ask_until_answered(control: &Path) -> OpenFolders {
    let mut delay = None;
    loop {
        match ask(control).await {
            Ok(folders) => return folders,
            Err(error) => tracing::trace!(%error, "the init has not opened the work folder yet"),
        }
        tokio::time::sleep(*delay.insert(POLL_BACKOFF.next(delay))).await;
    }
}

/// The job may answer in place of its init. But it can pass only what it can open itself, and no folder of the node.
async fn ask(control: &Path) -> io::Result<OpenFolders> {
    // The job may also have replaced the socket with a link to one of this machine.
    let socket = rustix::fs::open(
        control.join(SOCKET),
        OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC,
        Mode::empty(),
    )?;
    if FileType::from_raw_mode(rustix::fs::fstat(&socket)?.st_mode) != FileType::Socket {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let init = UnixStream::connect(format!("/proc/self/fd/{}", socket.as_raw_fd())).await?;
    let receive = || init.async_io(Interest::READABLE, || receive_descriptor(&init));
    let work = receive().await?.ok_or(io::ErrorKind::UnexpectedEof)?;
    Ok(OpenFolders { work, root: receive().await? })
}

/// Returns None once the init has closed the connection.
fn receive_descriptor(init: &UnixStream) -> io::Result<Option<OwnedFd>> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut messages = RecvAncillaryBuffer::new(&mut space);
    rustix::net::recvmsg(init, &mut [IoSliceMut::new(&mut [0])], &mut messages, RecvFlags::CMSG_CLOEXEC)?;
    let descriptor = messages.drain().find_map(|message| match message {
        RecvAncillaryMessage::ScmRights(mut descriptors) => descriptors.next(),
        _ => None,
    });
    Ok(descriptor)
}

/// A job that has ended while its node was away still has artifacts and test reports to give.
async fn copy_from_ended_container(machine: &ContainerMachine) -> io::Result<()> {
    let container = ContainerFiles::open(machine).ok_or(io::ErrorKind::Unsupported)?;
    let copy = machine.directories.staging.join("ended");
    let blobs = machine.executor.node.blobs.clone();
    let copied = blocking(move || {
        let work = Path::new(WORK_FOLDER);
        let Some(tar) = container.download_tar(work)? else { return Ok(None) };
        safe_fs::remove_tree(&copy)?;
        std::fs::create_dir_all(&copy)?;
        for entry in tar::Archive::new(tar).entries()? {
            let mut entry = entry?;
            blobs.check_free_space(entry.size())?;
            entry.unpack_in(&copy)?;
        }
        safe_fs::open_root(&copy.join(work.file_name().unwrap_or_default())).map(Some)
    });
    if let Some(work) = copied.await? {
        machine.folders.attach(work);
    }
    Ok(())
}
