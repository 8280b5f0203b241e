//! A loopback port through which git on a worker reaches a peer's relay, for one fetch.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::relay::{RelayAccess, RelayRequest};

/// Limits the start of a request, which names the path.
const MAX_FIRST_BYTES: u64 = 1024;

/// Closes when it is dropped.
pub(crate) struct Tunnel {
    /// Its path is a secret, because other users of the machine can connect too.
    pub(crate) url: String,
    target: Arc<Target>,
    _listener: JoinSet<()>,
}

struct Target {
    access: RelayAccess,
    request: RelayRequest,
    is_http: bool,
    secret: String,
    has_broken: AtomicBool,
}

impl Tunnel {
    /// For an SSH server, git uses `git://`, which has the same messages after the first.
    pub(crate) async fn open(access: RelayAccess, request: RelayRequest, is_http: bool) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let secret = hex::encode(rand::random::<[u8; 16]>());
        let url = format!("{}://{}/{secret}", if is_http { "http" } else { "git" }, listener.local_addr()?);
        let target =
            Arc::new(Target { access, request, is_http, secret, has_broken: AtomicBool::new(false) });
        let mut task = JoinSet::new();
        let shared = Arc::clone(&target);
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((git, _)) = listener.accept().await {
                let target = Arc::clone(&shared);
                let mut git = BufReader::new(git);
                connections.spawn(async move {
                    if target.forward(&mut git).await.is_err() {
                        target.has_broken.store(true, Ordering::SeqCst);
                    }
                });
            }
        });
        Ok(Self { url, target, _listener: task })
    }

    /// Returns whether git may have failed because of the peers: a connection has broken since the last call, or no
    /// peer was there. Waits for one in that case, which can take longer than git's own time limits.
    pub(crate) async fn was_interrupted(&self) -> bool {
        let has_broken = self.target.has_broken.swap(false, Ordering::SeqCst);
        self.target.access.relay.wait_out_absence().await || has_broken
    }
}

impl Target {
    async fn forward(&self, git: &mut BufReader<TcpStream>) -> io::Result<()> {
        git.get_ref().set_nodelay(true)?;
        let mut first = Vec::new();
        let mut start = (&mut *git).take(MAX_FIRST_BYTES);
        if self.is_http {
            start.read_until(b'\n', &mut first).await?;
        } else {
            let digits = start.read_u32().await?.to_be_bytes();
            let length = u64::from_str_radix(&String::from_utf8_lossy(&digits), 16).unwrap_or(0);
            start.take(length.saturating_sub(4)).read_to_end(&mut first).await?;
        }
        if !String::from_utf8_lossy(&first).contains(&self.secret) {
            return Ok(());
        }
        let mut peer = match self.access.relay.open(self.request.clone()).await {
            Ok(peer) => peer,
            Err(why) => return git.write_all(&self.encode_error(&why)).await,
        };
        if self.is_http {
            peer.write_all(&first).await?;
        }
        tokio::io::copy_bidirectional(git, &mut peer).await.map(drop)
    }

    /// A refusal must look like a server's, because a mirror may be used during an outage.
    fn encode_error(&self, why: &io::Error) -> Vec<u8> {
        let (status, why) = match why.kind() {
            io::ErrorKind::PermissionDenied => ("403 Forbidden", format!("Permission denied: {why}")),
            _ => ("502 Bad Gateway", why.to_string()),
        };
        match self.is_http {
            true => format!("HTTP/1.0 {status}\r\ncontent-type: text/plain\r\n\r\n{why}").into_bytes(),
            false => error_packet(&why),
        }
    }
}

/// Encodes a message that git shows as the server's error (`git help protocol-pack`).
pub(crate) fn error_packet(why: &str) -> Vec<u8> {
    let why = String::from_iter(why.trim().chars().take(500));
    format!("{:04x}ERR {why}", why.len() + 8).into_bytes()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use egress::Trust;
    use futures::FutureExt as _;
    use futures::future::BoxFuture;

    use super::*;
    use crate::git::Git;
    use crate::relay::{Relay, RelayStream};
    use crate::remote::Remote;
    use crate::{CloneUrl, Error};

    /// Is away until somebody waits for it, and then refuses.
    #[derive(Debug, Default)]
    struct AbsentPeer {
        is_back: AtomicBool,
    }

    impl Relay for AbsentPeer {
        fn open(&self, _: RelayRequest) -> BoxFuture<'_, io::Result<Box<dyn RelayStream>>> {
            if self.is_back.load(Ordering::SeqCst) {
                return std::future::ready(Err(io::Error::other("the peer is back"))).boxed();
            }
            std::future::pending().boxed()
        }

        fn wait_out_absence(&self) -> BoxFuture<'_, bool> {
            std::future::ready(!self.is_back.swap(true, Ordering::SeqCst)).boxed()
        }
    }

    #[tokio::test]
    async fn fetch_that_runs_out_of_time_without_a_peer_starts_again() {
        let dir = tempfile::tempdir().unwrap();
        let access = RelayAccess { relay: Arc::new(AbsentPeer::default()), repo: "app".parse().unwrap() };
        let url = CloneUrl::parse("http://127.0.0.1:1/app").unwrap().through(access);
        let remote = Remote::open(&url, Trust::Registered, dir.path(), dir.path()).await.unwrap();
        let git = Git::new(dir.path(), Duration::from_secs(3)).with_remote(&remote);
        let error = git.run(&["ls-remote", &remote.url]).await.unwrap_err();
        assert!(
            matches!(&error, Error::Failed { stderr, .. } if stderr.contains("the peer is back")),
            "{error}"
        );
    }
}
