//! The node's end of the link to `troupe-init packets`.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use job_protocol::message;
use job_protocol::packet_wire::{MAX_MESSAGE_BYTES, Reply, Request};
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags};
use socket2::Socket;
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::UnixListener;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::Mutex;

use super::error::{GuardError, failed_to};

const SOCKET_NAME: &str = "socket";

/// The Unix socket to which the helper connects.
#[derive(Debug)]
pub struct HelperSocket {
    listener: UnixListener,
    pub path: PathBuf,
}

impl HelperSocket {
    /// # Errors
    /// The directory cannot be written.
    pub fn bind(directory: &Path) -> Result<Self, GuardError> {
        let bind = || {
            DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
            let path = directory.join(SOCKET_NAME);
            if path.exists() {
                fs::remove_file(&path)?;
            }
            // A socket's path is limited to 107 bytes.
            let opened = File::open(directory)?;
            let listener = UnixListener::bind(format!("/proc/self/fd/{}/{SOCKET_NAME}", opened.as_raw_fd()))?;
            // The helper may be another user. It mounts the socket, and the directory keeps everybody else out.
            fs::set_permissions(&path, Permissions::from_mode(0o666))?;
            io::Result::Ok(Self { listener, path })
        };
        bind().map_err(failed_to("create the socket for the helper"))
    }

    pub(super) async fn accept(self) -> Result<Helper, GuardError> {
        let (stream, _) = self.listener.accept().await.map_err(failed_to("accept the helper"))?;
        let (reader, writer) = stream.into_split();
        Ok(Helper { reader: Mutex::new(reader), writer: Mutex::new(writer) })
    }
}

/// Dropping this ends the helper. Only [`Self::stopped`] may be cancelled without dropping it.
pub(super) struct Helper {
    reader: Mutex<OwnedReadHalf>,
    writer: Mutex<OwnedWriteHalf>,
}

impl Helper {
    pub(super) async fn send(&self, request: &Request) -> Result<(), GuardError> {
        let mut bytes = Vec::new();
        message::send(&mut bytes, request).map_err(failed_to("encode a request"))?;
        self.writer.lock().await.write_all(&bytes).await.map_err(|_| GuardError::Stopped)
    }

    /// Returns the output of a request that has a [`Reply`].
    pub(super) async fn ask(&self, action: &'static str, request: &Request) -> Result<String, GuardError> {
        let mut reader = self.reader.lock().await;
        self.send(request).await?;
        let length = reader.read_u32_le().await.map_err(|_| GuardError::Stopped)?;
        let mut bytes = length.to_le_bytes().to_vec();
        bytes.resize(4 + MAX_MESSAGE_BYTES.min(length as usize), 0);
        reader.read_exact(&mut bytes[4..]).await.map_err(|_| GuardError::Stopped)?;
        match message::receive(&mut &bytes[..], MAX_MESSAGE_BYTES).map_err(failed_to(action))? {
            Reply { is_success: true, output } => Ok(output),
            Reply { output, .. } => Err(GuardError::Helper { action, output: output.trim().to_owned() }),
        }
    }

    /// Opens a socket that does not block, in the machine's network.
    pub(super) async fn open(&self, family: i32, kind: i32, protocol: i32) -> Result<Socket, GuardError> {
        const ACTION: &str = "open a socket in the machine's network";
        self.ask(
            ACTION,
            &Request::Open { family: family as u16, kind: kind as u32, protocol: protocol as u32 },
        )
        .await?;
        let reader = self.reader.lock().await;
        let stream = reader.as_ref();
        let received = stream.async_io(Interest::READABLE, || receive_descriptor(stream)).await;
        received.map(Socket::from).map_err(failed_to(ACTION))
    }

    pub(super) async fn stopped(&self) -> GuardError {
        // The helper sends nothing unasked.
        let _closed = self.reader.lock().await.read_u8().await;
        GuardError::Stopped
    }
}

fn receive_descriptor(stream: &tokio::net::UnixStream) -> io::Result<OwnedFd> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    rustix::net::recvmsg(stream, &mut [IoSliceMut::new(&mut [0])], &mut control, RecvFlags::CMSG_CLOEXEC)?;
    match control.drain().next() {
        Some(RecvAncillaryMessage::ScmRights(mut files)) => files.next(),
        _ => None,
    }
    .ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}
