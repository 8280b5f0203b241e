//! Reads workflow files in a child process with limits. A bug that exhausts memory, stack or time then ends
//! only that process (docs/adr/0031).
//!
//! [`Isolation::run`] starts a new child for each [`Task`]. The child opens no repository: it asks the node for
//! every file that it needs, in a *lookup*. `process` is the node's side, `child` is the child's, and
//! `messages` is the protocol between them.

mod child;
pub mod listeners;
mod messages;
mod process;
pub mod tasks;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;
use traced::spawn_blocking;

use messages::TaskMessage;
use process::{ChildOutcome, TaskSession};
use tasks::{AnyTask, Repository, Task};

pub use child::serve;

/// The command-line argument that starts a program as the child process. The program must then call
/// [`serve`].
pub const CHILD_ARGUMENT: &str = "--expander";

/// A child's memory limit, in addition to the size of its binary and libraries.
const MAX_MEMORY_MIB: u64 = 512;
const MAX_CPU_SECONDS: u64 = 30;
/// Maximum number of concurrent children of one [`Isolation`].
const MAX_CHILDREN: usize = 4;

type SharedRepository = Arc<dyn Repository + Send + Sync>;

/// Runs tasks in child processes. The default value runs them on a thread without limits, which is meant for
/// tests.
#[derive(Debug, Clone, Default)]
pub struct Isolation {
    /// None if tasks run on a thread.
    children: Option<Arc<Children>>,
}

#[derive(Debug)]
struct Children {
    program: PathBuf,
    /// One permit for each child that may run.
    permits: Semaphore,
}

/// Why a task failed. The messages are shown to users.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// This node could not start a child, or could not prepare a message for it. The task may succeed later.
    #[error("cannot start a process to read workflow files: {0}")]
    Start(#[source] std::io::Error),
    #[error("the process that read the workflow files {0}")]
    Crashed(#[source] Crash),
    /// The task or its output is too large to send.
    #[error("it takes {0} bytes, the limit is {limit}", limit = codec::MAX_BYTES)]
    TooLarge(u64),
}

/// Why a child ended without an output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Crash {
    #[error("ran out of memory (the limit is {MAX_MEMORY_MIB} MiB)")]
    Memory,
    #[error("ran out of stack")]
    Stack,
    #[error("ran out of time (the limit is {MAX_CPU_SECONDS} s of processor time)")]
    Time,
    #[error("was killed; the machine may be out of memory")]
    Killed,
    #[error("ended unexpectedly (see the node's log)")]
    Unexpected,
}

impl Crash {
    /// Returns the delay before each retry. A killed child gets several slow retries: when a build temporarily uses
    /// all memory, the kernel kills the child before any other process.
    const fn retry_delays(self) -> &'static [Duration] {
        const KILLED: &[Duration] =
            &[Duration::from_secs(1), Duration::from_secs(10), Duration::from_secs(60)];

        match self {
            Self::Time => &[],
            Self::Killed => KILLED,
            Self::Memory | Self::Stack | Self::Unexpected => &[Duration::ZERO],
        }
    }
}

impl Isolation {
    /// Runs each task in a new process of this program.
    #[must_use]
    pub fn in_children(program: &Path) -> Self {
        let children = Children { program: program.to_owned(), permits: Semaphore::new(MAX_CHILDREN) };
        Self { children: Some(Arc::new(children)) }
    }

    /// Runs a task. Retries after a crash, because the cause may lie outside the task. Dropping the future
    /// kills the child.
    pub async fn run<T: Task>(&self, task: T, repository: SharedRepository) -> Result<T::Output, Error> {
        let Some(children) = &self.children else {
            let output = spawn_blocking(move || task.perform(&*repository));
            return output.await.map_err(|_| Error::Crashed(Crash::Unexpected));
        };

        let mut session = TaskSession::new(encode_task(task.into()).await?, repository);
        let mut crashes = 0;
        loop {
            let permit = children.permits.acquire().await;
            let outcome = session.run_in_new_child(&children.program).await;
            drop(permit);

            match outcome {
                Ok(ChildOutcome::Output(output)) => return Ok(output),
                // The child was killed so that it does not hold a permit while a lookup is slow. Wait for the answer
                // here. The next child starts over, and gets that answer at once.
                Ok(ChildOutcome::SlowLookup(lookup)) => session.await_slow_lookup(lookup).await?,
                Err(Error::Crashed(crash)) => {
                    let delay = crash.retry_delays().get(crashes).ok_or(Error::Crashed(crash))?;
                    tokio::time::sleep(*delay).await;
                    crashes += 1;
                }
                Err(error) => return Err(error),
            }
        }
    }
}

/// Encodes a task on a blocking thread, because a task can be several megabytes in size.
async fn encode_task(task: AnyTask) -> Result<Vec<u8>, Error> {
    let message = TaskMessage { clock_error_millis: clock::error_millis(), task };
    let frame = spawn_blocking(move || match messages::size_if_too_large(&message) {
        Some(bytes) => Err(Error::TooLarge(bytes)),
        None => messages::encode_frame(&message).map_err(Error::Start),
    });

    frame.await.map_err(|_| Error::Crashed(Crash::Unexpected))?
}
