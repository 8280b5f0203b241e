//! The node's side: starts a child, answers its lookups, and finds out why it ended.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use rustix::process::Signal;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::process::Command;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use super::messages::{self, Header, Lookup, Request};
use super::{CHILD_ARGUMENT, Crash, Error, SharedRepository};
use storage::traced::spawn_blocking;

/// A child waits this long for a lookup. It is then killed, and started again when the answer is there, so that a
/// slow git server keeps no other task from running.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// Limits the total time of a child's lookups. Otherwise many slow ones would look like a child that hangs.
const TOTAL_LOOKUP_TIMEOUT: Duration = Duration::from_secs(60);
/// Ends a child that hangs without using processor time.
const CHILD_TIMEOUT: Duration = Duration::from_secs(240);
/// Bytes of a child's error output that are kept.
const MAX_STDERR_BYTES: u64 = 4096;

/// Runs one task, and keeps slow answers across restarts of the child.
pub(super) struct TaskSession {
    /// The frame with the task.
    task: Vec<u8>,
    repository: SharedRepository,
    /// The frames that answer the lookups which were too slow for an earlier child.
    answers: Vec<(Lookup, Vec<u8>)>,
}

pub(super) enum ChildOutcome<T> {
    Output(T),
    SlowLookup(SlowLookup),
}

/// A lookup that is still being answered.
pub(super) struct SlowLookup {
    lookup: Lookup,
    answer: JoinHandle<io::Result<Vec<u8>>>,
}

impl TaskSession {
    pub(super) fn new(task: Vec<u8>, repository: SharedRepository) -> Self {
        Self { task, repository, answers: Vec::new() }
    }

    /// The child has ended when this returns.
    pub(super) async fn run_in_new_child<T: DeserializeOwned>(
        &self,
        program: &Path,
    ) -> Result<ChildOutcome<T>, Error> {
        let mut command = Command::new(program);
        command.arg0("troupe").arg(CHILD_ARGUMENT).kill_on_drop(true);
        // In a group of its own, it does not get the Ctrl-C that is meant for the node.
        command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(Error::Start)?;
        let (Some(input), Some(output), Some(errors)) =
            (child.stdin.take(), child.stdout.take(), child.stderr.take())
        else {
            return Err(Error::Start(io::ErrorKind::BrokenPipe.into()));
        };
        let exchange = async {
            let outcome = timeout(CHILD_TIMEOUT, self.exchange_frames(input, output)).await;
            // Killing fails if the child has already exited. Its exit status is then unchanged.
            drop(child.start_kill());
            (outcome, child.wait().await)
        };
        let ((outcome, status), errors) = tokio::join!(exchange, read_prefix(errors));
        let (crash, error) = match outcome {
            Ok(Ok(outcome)) => return outcome,
            Ok(Err(error)) => {
                (classify_crash(status.as_ref().ok().filter(|_| has_ended(&error)), &errors), error)
            }
            Err(elapsed) => (Crash::Time, elapsed.into()),
        };
        let status = status.map_or_else(|error| error.to_string(), |status| status.to_string());
        tracing::warn!(%crash, status, errors, %error, "a process that read workflow files has crashed");
        Err(Error::Crashed(crash))
    }

    /// Waits for the answer, and keeps it for the next child. Git has its own time limit.
    pub(super) async fn await_slow_lookup(
        &mut self,
        SlowLookup { lookup, answer }: SlowLookup,
    ) -> Result<(), Error> {
        let answer = answer.await.map_err(|_| Error::Crashed(Crash::Unexpected))?;
        self.answers.push((lookup, answer.map_err(Error::Start)?));
        Ok(())
    }

    /// The outer error means that the connection to the child failed.
    async fn exchange_frames<T: DeserializeOwned>(
        &self,
        mut input: impl AsyncWrite + Unpin,
        mut output: impl AsyncRead + Unpin,
    ) -> io::Result<Result<ChildOutcome<T>, Error>> {
        input.write_all(&self.task).await?;
        let mut left = TOTAL_LOOKUP_TIMEOUT;
        loop {
            let lookup = match receive(&mut output).await? {
                Request::Lookup(lookup) => lookup,
                Request::Done => return Ok(Ok(ChildOutcome::Output(receive(&mut output).await?))),
                Request::TooLarge(bytes) => return Ok(Err(Error::TooLarge(bytes))),
            };
            if let Some((_, answer)) = self.answers.iter().find(|(known, _)| *known == lookup) {
                input.write_all(answer).await?;
                continue;
            }
            let (asked, repository) = (lookup.clone(), Arc::clone(&self.repository));
            let mut answer = spawn_blocking(move || asked.answer(&*repository));
            let began = Instant::now();
            let answered = timeout(LOOKUP_TIMEOUT.min(left), &mut answer).await;
            left = left.saturating_sub(began.elapsed());
            match answered {
                Ok(answer) => input.write_all(&answer??).await?,
                Err(_) => return Ok(Ok(ChildOutcome::SlowLookup(SlowLookup { lookup, answer }))),
            }
        }
    }
}

async fn receive<T: DeserializeOwned>(output: &mut (impl AsyncRead + Unpin)) -> io::Result<T> {
    let mut header = Header::default();
    output.read_exact(&mut header).await?;
    let mut bytes = messages::allocate_buffer(header)?;
    output.read_exact(&mut bytes).await?;
    messages::decode_value(&bytes)
}

/// Reads to the end, so that the child never blocks, and keeps the beginning.
async fn read_prefix(mut errors: impl AsyncRead + Unpin) -> String {
    let mut prefix = Vec::new();
    // What was read before an error is still of use.
    drop((&mut errors).take(MAX_STDERR_BYTES).read_to_end(&mut prefix).await);
    drop(tokio::io::copy(&mut errors, &mut tokio::io::sink()).await);
    String::from_utf8_lossy(&prefix).trim().to_owned()
}

/// After other errors the child still ran, so its status only shows that the node has killed it.
fn has_ended(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::BrokenPipe)
}

/// Rust's runtime aborts for both memory and stack. Only its message tells them apart.
fn classify_crash(status: Option<&ExitStatus>, errors: &str) -> Crash {
    if errors.contains("memory allocation of") {
        Crash::Memory
    } else if errors.contains("has overflowed its stack") {
        Crash::Stack
    } else if status.and_then(ExitStatus::signal) == Some(Signal::XCPU.as_raw()) {
        Crash::Time
    } else if status.and_then(ExitStatus::signal) == Some(Signal::KILL.as_raw()) {
        Crash::Killed
    } else {
        Crash::Unexpected
    }
}
