//! Makes what a node depends on stand still: a server behind a proxy, or the reader of its stderr.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{CWD, Mode, OFlags};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

const READ_PAUSE: Duration = Duration::from_millis(20);

/// Passes data on until it is frozen. It then takes connections and holds their data, as a stopped process does.
pub struct Freezer {
    is_frozen: watch::Sender<bool>,
    tasks: JoinSet<()>,
}

impl Default for Freezer {
    fn default() -> Self {
        Self { is_frozen: watch::channel(false).0, tasks: JoinSet::new() }
    }
}

impl Freezer {
    pub fn freeze(&self) {
        self.is_frozen.send_replace(true);
    }

    /// Delivers what has waited, and all that follows.
    pub fn thaw(&self) {
        self.is_frozen.send_replace(false);
    }

    /// Listens at a free port of `host` for the clients of `server`, and returns that address.
    pub async fn proxy_port(&mut self, host: Ipv4Addr, server: SocketAddr) -> SocketAddr {
        let listener = TcpListener::bind((host, 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        let is_frozen = self.is_frozen.subscribe();
        self.tasks.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((near, _)) = listener.accept().await {
                connections.spawn(carry(near, TcpStream::connect(server), is_frozen.clone()));
            }
        });
        address
    }

    /// Listens at the Unix socket `path` for the clients of `server`.
    pub fn proxy_socket(&mut self, path: &Path, server: PathBuf) {
        let listener = UnixListener::bind(path).unwrap();
        let is_frozen = self.is_frozen.subscribe();
        self.tasks.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((near, _)) = listener.accept().await {
                connections.spawn(carry(near, UnixStream::connect(server.clone()), is_frozen.clone()));
            }
        });
    }

    /// Makes a named pipe at `path`, and appends its lines to the file `log`. While frozen, the pipe is full.
    pub fn read_pipe(&mut self, path: &Path, log: &Path) {
        rustix::fs::mkfifoat(CWD, path, Mode::RUSR | Mode::WUSR).unwrap();
        let flags = OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let mut pipe = File::from(rustix::fs::open(path, flags, Mode::empty()).unwrap());
        let mut log = File::options().create(true).append(true).open(log).unwrap();
        let is_frozen = self.is_frozen.subscribe();
        self.tasks.spawn(async move {
            loop {
                if *is_frozen.borrow() {
                    // Single bytes leave no room in the pipe's last page.
                    while pipe.write(&[0]).is_ok() {}
                } else {
                    let mut bytes = Vec::new();
                    let _would_block = pipe.read_to_end(&mut bytes);
                    bytes.retain(|byte| *byte != 0);
                    log.write_all(&bytes).unwrap();
                }
                tokio::time::sleep(READ_PAUSE).await;
            }
        });
    }
}

async fn carry<S: AsyncRead + AsyncWrite>(
    near: S,
    far: impl Future<Output = io::Result<S>>,
    is_frozen: watch::Receiver<bool>,
) -> io::Result<()> {
    let (near_read, near_write) = tokio::io::split(near);
    let (far_read, far_write) = tokio::io::split(far.await?);
    tokio::try_join!(pump(near_read, far_write, is_frozen.clone()), pump(far_read, near_write, is_frozen))?;
    Ok(())
}

async fn pump(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    mut is_frozen: watch::Receiver<bool>,
) -> io::Result<()> {
    let mut buffer = vec![0; 64 * 1024];
    loop {
        let count = from.read(&mut buffer).await?;
        is_frozen.wait_for(|is_frozen| !is_frozen).await.map_err(io::Error::other)?;
        if count == 0 {
            return to.shutdown().await;
        }
        to.write_all(&buffer[..count]).await?;
    }
}
