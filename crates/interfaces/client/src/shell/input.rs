//! Sends standard input and the terminal's size to a shell.

use std::io::{self, Read as _};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use common::Backoff;
use domain::JobId;
use futures::StreamExt as _;
use ratatui::crossterm::terminal;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::api_client::ApiRequest;
use crate::failure::EXIT_UNAVAILABLE;
use crate::{Client, Failure, system};
use api_model::dto::{MAX_SHELL_INPUT_BYTES, ShellInput, ShellInputReply, ShellInputResult, WindowSize};
use api_model::operations::shells::WriteToShell;

/// Leaves a shell that does not answer, as in ssh.
const ESCAPE: [u8; 3] = *b"\r~.";
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(250));
/// How long one input is retried while the cluster cannot take it.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
/// How many reads may wait to be sent. Keys are read one by one, and the escape must be seen behind them.
const QUEUE_LENGTH: usize = 256;

pub fn window_size() -> io::Result<WindowSize> {
    terminal::size().map(|(columns, rows)| WindowSize { rows, columns })
}

/// Returns only after the escape sequence or a failure. `size` is what the shell began with, if it has a terminal.
pub async fn forward(
    client: &Client,
    job: JobId,
    shell: &str,
    size: Option<WindowSize>,
) -> Result<(), Failure> {
    let escape = CancellationToken::new();
    let operation = WriteToShell { job: job.to_string(), shell: shell.to_owned() };
    let chunks = read_stdin(size.map(|_| escape.clone()));
    tokio::select! {
        () = escape.cancelled() => Ok(()),
        Err(failure) = send_all(client, &operation, chunks, size) => Err(failure),
    }
}

/// Reads in a thread that nobody waits for, because a read of standard input cannot be cancelled.
fn read_stdin(escape: Option<CancellationToken>) -> mpsc::Receiver<io::Result<Vec<u8>>> {
    let (sender, chunks) = mpsc::channel(QUEUE_LENGTH);
    std::thread::spawn(move || {
        let mut buffer = vec![0; MAX_SHELL_INPUT_BYTES];
        let mut last_keys = [0, 0, ESCAPE[0]];
        loop {
            let read =
                if escape.is_some() { system::read_keys(&mut buffer) } else { io::stdin().read(&mut buffer) };
            let chunk = match read {
                Ok(0) => return,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                read => read.map(|count| buffer[..count].to_vec()),
            };
            if let (Some(escape), Ok(keys)) = (&escape, &chunk)
                && completes_escape(&mut last_keys, keys)
            {
                return escape.cancel();
            }
            if sender.blocking_send(chunk).is_err() {
                return;
            }
        }
    });
    chunks
}

pub fn completes_escape(last_keys: &mut [u8; 3], keys: &[u8]) -> bool {
    keys.iter().any(|key| {
        *last_keys = [last_keys[1], last_keys[2], *key];
        *last_keys == ESCAPE
    })
}

/// Returns when the input or the shell has ended.
async fn send_all(
    client: &Client,
    operation: &WriteToShell,
    mut chunks: mpsc::Receiver<io::Result<Vec<u8>>>,
    mut size: Option<WindowSize>,
) -> Result<(), Failure> {
    let mut resized = system::window_changes()?;
    let mut pending = Vec::new();
    let unreadable = |source| Failure::ReadInput { path: "standard input".into(), source };
    for sequence in 0.. {
        // A terminal that has closed has no size. Its end comes as a signal.
        let new_size = size.and_then(|old| window_size().ok().filter(|new| *new != old));
        let mut input = ShellInput { sequence, terminal: new_size, ..ShellInput::default() };
        size = new_size.or(size);
        if pending.is_empty() && new_size.is_none() {
            tokio::select! {
                _ = resized.next() => continue,
                chunk = chunks.recv() => match chunk {
                    Some(chunk) => pending = chunk.map_err(unreadable)?,
                    None => input.end = true,
                },
            }
        }
        // What was typed during the last request goes into one.
        while pending.len() < MAX_SHELL_INPUT_BYTES
            && let Ok(chunk) = chunks.try_recv()
        {
            pending.extend(chunk.map_err(unreadable)?);
        }
        input.data = STANDARD.encode(pending.drain(..pending.len().min(MAX_SHELL_INPUT_BYTES)));
        if !send(client, operation, &input).await? || input.end {
            break;
        }
    }
    Ok(())
}

/// Sends one input until it is taken. Returns false if the shell has ended.
async fn send(client: &Client, operation: &WriteToShell, input: &ShellInput) -> Result<bool, Failure> {
    let request = ApiRequest::with_body(operation, input)?.repeatable();
    let mut delay = None;
    let mut answered_at = Instant::now();
    loop {
        let answer = async { client.read::<ShellInputReply>(client.send(&request).await?).await?.parse() };
        match answer.await.map(|reply| reply.result) {
            Ok(ShellInputResult::Taken) => return Ok(true),
            Ok(ShellInputResult::Ended) => return Ok(false),
            Ok(ShellInputResult::Busy) => answered_at = Instant::now(),
            Err(failure)
                if failure.exit_code() == EXIT_UNAVAILABLE && answered_at.elapsed() < RETRY_TIMEOUT => {}
            Err(failure) => return Err(failure),
        }
        tokio::time::sleep(*delay.insert(RETRY_BACKOFF.next(delay))).await;
    }
}
