//! Serves one repository over the git protocol, only on this machine, and only under a random name.
//!
//! See git's gitprotocol-pack: the client sends one line with its request, then talks to `git upload-pack`.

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
const MAX_LINE: usize = 4096;

/// Serves the repository until it is dropped.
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
            // Usually out of file descriptors: let connections end before the next try.
            Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
        }
        while answers.try_join_next().is_some() {}
    }
}

/// Closes the connection without an answer if the client does not know the name.
async fn answer(mut stream: TcpStream, repository: PathBuf, path: String) {
    let Ok(Ok(line)) = tokio::time::timeout(REQUEST_TIMEOUT, first_line(&mut stream)).await else { return };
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
        // When the client has gone, close the input, so that upload-pack ends.
        drop(tokio::io::copy(&mut from_client, &mut stdin).await);
        drop(stdin);
        std::future::pending::<()>().await;
    };
    tokio::select! {
        () = forward_input => {}
        answered = tokio::io::copy(&mut stdout, &mut to_client) => drop(answered),
    }
}

/// Reads the first line: its length as four hexadecimal digits, which count too, then the text.
async fn first_line(stream: &mut TcpStream) -> std::io::Result<Vec<u8>> {
    let bad = || std::io::Error::from(std::io::ErrorKind::InvalidData);
    let mut digits = [0; 4];
    stream.read_exact(&mut digits).await?;
    let length = std::str::from_utf8(&digits).ok().and_then(|text| usize::from_str_radix(text, 16).ok());
    let length = length.and_then(|length| length.checked_sub(4)).filter(|length| *length <= MAX_LINE);
    let mut line = vec![0; length.ok_or_else(bad)?];
    stream.read_exact(&mut line).await?;
    Ok(line)
}

/// Returns the requested protocol version if the line asks to fetch from this path. Its format is
/// `git-upload-pack PATH`, NUL, `host=...`, NUL, and optionally NUL, `version=N`, NUL.
fn parse_request(line: &[u8], path: &str) -> Option<String> {
    let text = std::str::from_utf8(line).ok()?;
    let mut parts = text.split('\0');
    let asked = parts.next()?.trim_end_matches('\n').strip_prefix("git-upload-pack ")?;
    if !bool::from(asked.as_bytes().ct_eq(path.as_bytes())) {
        return None;
    }
    let known = |part: &&str| ["version=1", "version=2"].contains(part);
    Some(parts.find(known).unwrap_or_default().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_fetch_of_the_very_path_is_answered() {
        let asked = |line: &str| parse_request(line.as_bytes(), "/abc");
        assert_eq!(
            asked("git-upload-pack /abc\0host=127.0.0.1:1\0\0version=2\0").as_deref(),
            Some("version=2")
        );
        assert_eq!(asked("git-upload-pack /abc\0host=x\0").as_deref(), Some(""));
        assert_eq!(asked("git-upload-pack /abc\0host=x\0\0version=9;x\0").as_deref(), Some(""));
        for bad in
            ["git-upload-pack /abd\0", "git-upload-pack /abc/..\0", "git-receive-pack /abc\0", "", "/abc"]
        {
            assert_eq!(asked(bad), None, "{bad:?}");
        }
    }
}
