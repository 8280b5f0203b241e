//! The socket in a peer's data directory through which root creates a token without having one (docs/adr/0057).
//!
//! A client sends a [`NewToken`] as JSON and closes its side. The answer is a `Result<CreatedToken, Problem>`.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use api::dto::{CreatedToken, NewToken};
use api::{Code, Problem};
use common::tasks::{Task, TaskBoard};
use domain::{CaMark, NodeId};
use raft_store::Store;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use transport::Identity;

const NAME: &str = "admin.sock";
const MAX_MESSAGE_BYTES: u64 = 16 * 1024;
/// The node serves one client at a time, so a silent one must not keep it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(120);
const ACCEPT_PAUSE: Duration = Duration::from_secs(1);

/// The address of a socket has room for 107 bytes, and the path of a data directory may be longer.
fn short_path(data_dir: &File) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}/{NAME}", data_dir.as_raw_fd()))
}

pub(crate) struct AdminSocket {
    listener: UnixListener,
}

impl AdminSocket {
    /// Replaces the socket of an earlier process. The caller must hold the data directory's lock.
    pub(crate) fn bind(data_dir: &Path) -> io::Result<Self> {
        let folder = File::open(data_dir)?;
        let path = short_path(&folder);
        match fs::remove_file(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            removed => removed?,
        }
        let listener = UnixListener::bind(&path)?;
        fs::set_permissions(&path, Permissions::from_mode(0o600))?;
        Ok(Self { listener })
    }

    /// Runs until the future is dropped.
    pub(crate) async fn serve(
        self: Arc<Self>,
        store: Store,
        node: NodeId,
        identity: Identity,
        board: TaskBoard,
    ) {
        loop {
            let accepted = self.listener.accept().await;
            board.record_for(Task::Listeners, "admin.sock", &accepted);
            let Ok((stream, _)) = accepted else {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            };
            if let Err(error) = answer(stream, &store, node, CaMark::of(identity.ca_fingerprint())).await {
                tracing::warn!(%error, "cannot answer a request for a local token");
            }
        }
    }
}

async fn answer(mut stream: UnixStream, store: &Store, node: NodeId, mark: CaMark) -> io::Result<()> {
    let user = stream.peer_cred()?.uid();
    let request: NewToken = tokio::time::timeout(REQUEST_TIMEOUT, receive(&mut stream)).await??;
    // The modes of the socket and its directory keep others out too, unless somebody has widened them.
    let answer = if user == 0 || user == rustix::process::geteuid().as_raw() {
        api::local_token::create(store, node, mark, request).await
    } else {
        Err(Problem::new(Code::Forbidden, "only root and the node's own user may create a local token"))
    };
    match &answer {
        Ok(created) => tracing::warn!(user, token = created.id, "created a token for a local user"),
        Err(problem) => tracing::warn!(user, why = problem.detail, "created no token for a local user"),
    }
    send(&mut stream, &answer).await
}

/// Asks the node that runs with this data directory. The outer error means that it was not reached.
pub(crate) async fn create_token(
    data_dir: &Path,
    request: &NewToken,
) -> io::Result<Result<CreatedToken, Problem>> {
    let folder = File::open(data_dir)?;
    let mut stream = UnixStream::connect(short_path(&folder)).await?;
    send(&mut stream, request).await?;
    tokio::time::timeout(ANSWER_TIMEOUT, receive(&mut stream)).await?
}

async fn send(stream: &mut UnixStream, message: &(impl Serialize + Sync)) -> io::Result<()> {
    stream.write_all(&serde_json::to_vec(message)?).await?;
    stream.shutdown().await
}

async fn receive<T: DeserializeOwned>(stream: &mut UnixStream) -> io::Result<T> {
    let mut bytes = Vec::new();
    stream.take(MAX_MESSAGE_BYTES).read_to_end(&mut bytes).await?;
    Ok(serde_json::from_slice(&bytes)?)
}
