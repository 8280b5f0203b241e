//! A socket in front of this machine's engine that delays a cleanup.

use std::sync::atomic::{AtomicBool, Ordering};

use futures::StreamExt as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use tokio_util::sync::CancellationToken;

/// Passes connections on to the engine, and never ends. The first removal of a network waits until `may_remove` is
/// cancelled.
pub async fn serve(listener: &UnixListener, may_remove: &CancellationToken) {
    let has_delayed = AtomicBool::new(false);
    let clients = futures::stream::repeat(()).then(|()| async { listener.accept().await.unwrap().0 });
    clients.for_each_concurrent(None, |client| relay(client, &has_delayed, may_remove)).await;
}

async fn relay(mut client: UnixStream, has_delayed: &AtomicBool, may_remove: &CancellationToken) {
    let host = std::env::var("DOCKER_HOST").unwrap_or_else(|_| "unix:///var/run/docker.sock".to_owned());
    let mut engine = UnixStream::connect(host.strip_prefix("unix://").unwrap()).await.unwrap();
    let (mut requests, mut to_client) = client.split();
    let (mut answers, mut to_engine) = engine.split();
    let ask = async {
        let mut buffer = vec![0; 4096];
        while let length @ 1.. = requests.read(&mut buffer).await? {
            let request = String::from_utf8_lossy(&buffer[..length]);
            let is_removal = request.starts_with("DELETE ") && request.contains("/networks/");
            if is_removal && !has_delayed.swap(true, Ordering::SeqCst) {
                may_remove.cancelled().await;
            }
            to_engine.write_all(&buffer[..length]).await?;
        }
        to_engine.shutdown().await
    };
    let answer = async {
        tokio::io::copy(&mut answers, &mut to_client).await?;
        to_client.shutdown().await
    };
    // Either side may hang up at any time.
    let _ended = tokio::try_join!(ask, answer);
}
