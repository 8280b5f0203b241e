//! Reads workflow files in a child process with limits. A bug that exhausts memory, stack or time then ends
//! only that process (docs/adr/0031).

mod child;
mod messages;
mod process;
pub mod tasks;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;

use process::{ChildOutcome, TaskSession};
use storage::traced::spawn_blocking;
use tasks::{AnyTask, Repository, Task};

pub use child::serve;

/// The only argument with which a program is started as the child. It must then call [`serve`].
pub const CHILD_ARGUMENT: &str = "--expander";

/// The resource limits of a child.
const MAX_MEMORY_MIB: u64 = 512;
const MAX_CPU_SECONDS: u64 = 30;
/// Maximum number of concurrent children of one [`Isolation`].
const MAX_CHILDREN: usize = 4;

type SharedRepository = Arc<dyn Repository + Send + Sync>;

/// Where tasks run. The default is a thread without limits, for tests that have no program to start.
#[derive(Debug, Clone, Default)]
pub struct Isolation {
    children: Option<Arc<Children>>,
}

#[derive(Debug)]
struct Children {
    program: PathBuf,
    permits: Semaphore,
}

/// Why a task has no output. The texts are shown to users.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// This node has a problem. The task may succeed later.
    #[error("cannot start a process to read workflow files: {0}")]
    Start(std::io::Error),
    #[error("the process that read the workflow files {0}")]
    Crashed(Crash),
    /// The task or its output is too large to send.
    #[error("it takes {0} bytes, the limit is {limit}", limit = codec::MAX_BYTES)]
    TooLarge(u64),
}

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
    /// The pauses before further tries. The kernel kills a child first when a build has taken all memory, and that
    /// passes.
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

    /// Performs a task. After a crash it tries again, because something else may have killed the child.
    /// Dropping the future kills the child.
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
                Ok(ChildOutcome::SlowLookup(lookup)) => session.await_slow_lookup(lookup).await?,
                Err(Error::Crashed(crash)) if crashes < crash.retry_delays().len() => {
                    tokio::time::sleep(crash.retry_delays()[crashes]).await;
                    crashes += 1;
                }
                Err(error) => return Err(error),
            }
        }
    }
}

/// Encodes on a blocking thread, because a task may be megabytes large.
async fn encode_task(task: AnyTask) -> Result<Vec<u8>, Error> {
    let frame = spawn_blocking(move || match messages::oversize(&task) {
        Some(bytes) => Err(Error::TooLarge(bytes)),
        None => messages::encode_frame(&task).map_err(Error::Start),
    });
    frame.await.map_err(|_| Error::Crashed(Crash::Unexpected))?
}
