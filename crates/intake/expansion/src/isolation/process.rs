//! The node's side of a task: starts a child, answers its lookups, and finds out why it ended.
//!
//! A *lookup* is the child's request for data that only the node can get, such as a file of the repository.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use rustix::process::Signal;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::process::{Child, Command};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};
use traced::spawn_blocking;

use super::messages::{self, Header, Lookup, Request};
use super::{CHILD_ARGUMENT, Crash, Error, SharedRepository};

/// How long a child may wait for one lookup. After that the child is killed, and restarted once the answer has
/// arrived. Only a few children may run at once, so one that waited for a slow git server would block other tasks.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// Limits the total time that one child waits for lookups. Otherwise many lookups that are each fast enough could add
/// up to `CHILD_TIMEOUT`, and the child would be mistaken for a hung one.
const TOTAL_LOOKUP_TIMEOUT: Duration = Duration::from_secs(60);
/// Wall-clock limit for a child. Catches a child that hangs without using CPU time.
const CHILD_TIMEOUT: Duration = Duration::from_secs(240);
/// Only this much of a child's standard error is kept.
const MAX_STDERR_BYTES: u64 = 4096;

/// Runs one task, possibly in several successive children, and caches the answers to slow lookups between
/// them.
pub(super) struct TaskSession {
    /// The encoded task, which is sent to each new child.
    task: Vec<u8>,
    repository: SharedRepository,
    /// The encoded answers to lookups that timed out in an earlier child.
    answers: Vec<(Lookup, Vec<u8>)>,
}

/// How a child ended, if it did not crash.
pub(super) enum ChildOutcome<T> {
    Output(T),
    /// The child was killed while it waited for this lookup.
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

    /// Starts a child and runs the task in it. The child has always exited when this function returns.
    pub(super) async fn run_in_new_child<T: DeserializeOwned>(
        &self,
        program: &Path,
    ) -> Result<ChildOutcome<T>, Error> {
        let mut child = spawn_child(program).map_err(Error::Start)?;
        let (Some(stdin), Some(stdout), Some(stderr)) =
            (child.stdin.take(), child.stdout.take(), child.stderr.take())
        else {
            return Err(Error::Start(io::ErrorKind::BrokenPipe.into()));
        };

        let run_and_reap = async {
            let exchanged = timeout(CHILD_TIMEOUT, self.exchange_frames(stdin, stdout)).await;
            // Killing fails if the child has already exited. Its exit status is then unchanged.
            drop(child.start_kill());
            (exchanged, child.wait().await)
        };
        let ((exchanged, exit), errors) = tokio::join!(run_and_reap, read_stderr_start(stderr));

        let (crash, error) = match exchanged {
            Ok(Ok(outcome_or_too_large)) => return outcome_or_too_large,
            Ok(Err(pipe_error)) => {
                let own_exit = if child_exited_by_itself(&pipe_error) { exit.as_ref().ok() } else { None };
                (classify_crash(own_exit, &errors), pipe_error)
            }
            Err(timed_out) => (Crash::Time, timed_out.into()),
        };

        let status = exit.map_or_else(|error| error.to_string(), |status| status.to_string());
        tracing::warn!(%crash, status, errors, %error, "a process that read workflow files has crashed");
        Err(Error::Crashed(crash))
    }

    /// Waits for a slow lookup and caches its answer for the next child. Git's own timeout bounds the wait.
    pub(super) async fn await_slow_lookup(&mut self, slow: SlowLookup) -> Result<(), Error> {
        let answered = slow.answer.await.map_err(|_| Error::Crashed(Crash::Unexpected))?;
        let frame = answered.map_err(Error::Start)?;

        self.answers.push((slow.lookup, frame));
        Ok(())
    }

    /// Sends the task and answers the child's lookups until it is done. The outer error means that communication with
    /// the child failed. The inner error means that the child's output is too large.
    async fn exchange_frames<T: DeserializeOwned>(
        &self,
        mut to_child: impl AsyncWrite + Unpin,
        mut from_child: impl AsyncRead + Unpin,
    ) -> io::Result<Result<ChildOutcome<T>, Error>> {
        to_child.write_all(&self.task).await?;

        let mut lookup_time_left = TOTAL_LOOKUP_TIMEOUT;
        loop {
            let lookup = match receive(&mut from_child).await? {
                Request::Lookup(lookup) => lookup,
                Request::Done => {
                    let output = receive(&mut from_child).await?;
                    return Ok(Ok(ChildOutcome::Output(output)));
                }
                Request::TooLarge(bytes) => return Ok(Err(Error::TooLarge(bytes))),
            };

            if let Some((_, frame)) = self.answers.iter().find(|(known, _)| *known == lookup) {
                to_child.write_all(frame).await?;
                continue;
            }

            let mut answer = self.start_lookup(lookup.clone());
            let began = Instant::now();
            let in_time = timeout(LOOKUP_TIMEOUT.min(lookup_time_left), &mut answer).await;
            lookup_time_left = lookup_time_left.saturating_sub(began.elapsed());

            let Ok(joined) = in_time else {
                return Ok(Ok(ChildOutcome::SlowLookup(SlowLookup { lookup, answer })));
            };
            // The first `?` is for a thread that has panicked, and the second for an answer that cannot be encoded.
            let frame = joined??;
            to_child.write_all(&frame).await?;
        }
    }

    /// Answers a lookup on a blocking thread.
    fn start_lookup(&self, lookup: Lookup) -> JoinHandle<io::Result<Vec<u8>>> {
        let repository = Arc::clone(&self.repository);
        spawn_blocking(move || lookup.answer(&*repository))
    }
}

fn spawn_child(program: &Path) -> io::Result<Child> {
    let mut command = Command::new(program);
    command.arg0("troupe").arg(CHILD_ARGUMENT).kill_on_drop(true);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());

    // Use a separate process group, so that a Ctrl-C meant for the node does not reach the child.
    command.process_group(0).spawn()
}

async fn receive<T: DeserializeOwned>(from_child: &mut (impl AsyncRead + Unpin)) -> io::Result<T> {
    let mut header = Header::default();
    from_child.read_exact(&mut header).await?;

    let mut bytes = messages::allocate_buffer(header)?;
    from_child.read_exact(&mut bytes).await?;
    messages::decode_value(&bytes)
}

/// Returns the start of a child's standard error. Drains the rest, so that the child never blocks on the
/// pipe.
async fn read_stderr_start(mut errors: impl AsyncRead + Unpin) -> String {
    let mut prefix = Vec::new();
    // Ignore read errors, because partial output is still useful.
    drop((&mut errors).take(MAX_STDERR_BYTES).read_to_end(&mut prefix).await);
    drop(tokio::io::copy(&mut errors, &mut tokio::io::sink()).await);

    String::from_utf8_lossy(&prefix).trim().to_owned()
}

/// Returns true if the error shows that the child exited on its own. After any other error the node killed
/// the child, so the exit status says nothing about the cause.
fn child_exited_by_itself(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::BrokenPipe)
}

/// Determines why a child crashed. Rust aborts on both allocation failure and stack overflow, so only the
/// error output tells them apart.
fn classify_crash(status: Option<&ExitStatus>, errors: &str) -> Crash {
    let signal = status.and_then(ExitStatus::signal);

    if errors.contains("memory allocation of") {
        Crash::Memory
    } else if errors.contains("has overflowed its stack") {
        Crash::Stack
    } else if signal == Some(Signal::XCPU.as_raw()) {
        Crash::Time
    } else if signal == Some(Signal::KILL.as_raw()) {
        Crash::Killed
    } else {
        Crash::Unexpected
    }
}
