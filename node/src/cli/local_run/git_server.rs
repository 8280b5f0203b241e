//! Serves one repository over `git://` on the loopback interface, under an unguessable path.
//!
//! The client sends one request line and is then connected to `git upload-pack`. See gitprotocol-pack(5).

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use subtle::ConstantTimeEq as _;
use tokio::io::AsyncReadExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio::task::JoinSet;

/// Time limit for a client to send its request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest request line, in bytes.
const MAX_LINE_BYTES: usize = 4096;

/// A running git server. Dropping it stops the server.
#[derive(Debug)]
pub struct GitServer {
    /// The URL to fetch from.
    pub url: String,
    _tasks: JoinSet<()>,
}

impl GitServer {
    pub async fn open(repository: &Path) -> std::io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let path = format!("/{:032x}", rand::random::<u128>());
        let url = format!("git://{}{path}", listener.local_addr()?);
        let mut tasks = JoinSet::new();
        tasks.spawn(serve(listener, repository.to_owned(), path));
        Ok(Self { url, _tasks: tasks })
    }
}

async fn serve(listener: TcpListener, repository: PathBuf, path: String) {
    let mut answers = JoinSet::new();
    loop {
        match listener.accept().await {
            Ok((stream, _)) => drop(answers.spawn(answer(stream, repository.clone(), path.clone()))),
            // The process has probably run out of file descriptors. Wait for connections to close.
            Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
        }
        while answers.try_join_next().is_some() {}
    }
}

/// Serves one connection. Closes it without a response unless the client requests the secret path.
async fn answer(mut stream: TcpStream, repository: PathBuf, path: String) {
    let Ok(Ok(line)) = tokio::time::timeout(REQUEST_TIMEOUT, read_pkt_line(&mut stream)).await else {
        return;
    };
    let Some(version) = parse_request(&line, &path) else { return };
    let upload = Command::new("git")
        .args(["-c", "core.hooksPath=/dev/null", "upload-pack", "--strict"])
        .arg(&repository)
        .env_clear()
        .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
        .env("HOME", "/nonexistent")
        .env("GIT_CONFIG_NOSYSTEM", "1")
        .env("GIT_PROTOCOL", version)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn();
    let Ok(mut upload) = upload else { return };
    let (Some(mut stdin), Some(mut stdout)) = (upload.stdin.take(), upload.stdout.take()) else { return };
    let (mut from_client, mut to_client) = stream.split();
    let forward_input = async {
        // When the client disconnects, close stdin so that upload-pack exits.
        drop(tokio::io::copy(&mut from_client, &mut stdin).await);
        drop(stdin);
        std::future::pending::<()>().await;
    };
    tokio::select! {
        () = forward_input => {}
        answered = tokio::io::copy(&mut stdout, &mut to_client) => drop(answered),
    }
}

/// Reads one git pkt-line: four hex digits that give the length including themselves, then the payload.
async fn read_pkt_line(stream: &mut TcpStream) -> std::io::Result<Vec<u8>> {
    let bad = || std::io::Error::from(std::io::ErrorKind::InvalidData);
    let mut digits = [0; 4];
    stream.read_exact(&mut digits).await?;
    let length = std::str::from_utf8(&digits).ok().and_then(|text| usize::from_str_radix(text, 16).ok());
    let length = length.and_then(|length| length.checked_sub(4)).filter(|length| *length <= MAX_LINE_BYTES);
    let mut line = vec![0; length.ok_or_else(bad)?];
    stream.read_exact(&mut line).await?;
    Ok(line)
}

/// Returns the requested protocol version (empty by default), or `None` unless the line is a fetch of `path`.
/// The line's format is `git-upload-pack PATH\0host=...\0`, optionally followed by `\0version=N\0`.
pub fn parse_request(line: &[u8], path: &str) -> Option<String> {
    let text = std::str::from_utf8(line).ok()?;
    let mut parts = text.split('\0');
    let asked = parts.next()?.trim_end_matches('\n').strip_prefix("git-upload-pack ")?;
    if !bool::from(asked.as_bytes().ct_eq(path.as_bytes())) {
        return None;
    }
    let known = |part: &&str| ["version=1", "version=2"].contains(part);
    Some(parts.find(known).unwrap_or_default().to_owned())
}
