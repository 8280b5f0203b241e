//! The child process: limits itself, performs one task from its standard input, and ends.
//!
//! Must not open repositories or connections. It asks its node for everything.

use std::cell::{OnceCell, RefCell};
use std::fs;
use std::io::{self, Read, Write};

use domain::ActionSource;
use rustix::process::{DumpableBehavior, Resource, Rlimit, getrlimit, set_dumpable_behavior, setrlimit};
use serde::Serialize;
use serde::de::DeserializeOwned;
use workflow::Remote;
use workflow::model::{Files, PinResult};

use super::messages::{self, Header, Lookup, Request};
use super::tasks::{AnyTask, Repository, Task};
use super::{MAX_CPU_SECONDS, MAX_MEMORY_MIB};

/// Runs as the child. Call it before any thread is started, because threads reserve address space.
///
/// # Errors
/// The limits cannot be set, or the node has gone.
pub fn serve() -> io::Result<()> {
    limit_self()?;
    match receive()? {
        AnyTask::Expand(task) => perform(*task),
        AnyTask::ReadTriggers(task) => perform(*task),
        AnyTask::FillInputs(task) => perform(*task),
        AnyTask::Decide(task) => perform(*task),
        AnyTask::ReadAction(task) => perform(*task),
    }
}

fn limit_self() -> io::Result<()> {
    // If the machine or its cgroup runs out of memory before the limit is reached, the kernel then ends this
    // process rather than the node. Some sandboxes refuse it, and the limit works without it.
    drop(fs::write("/proc/self/oom_score_adj", "1000"));
    // The binary and its libraries count as address space, too.
    lower_limit(Resource::As, mapped_bytes()? + (MAX_MEMORY_MIB << 20))?;
    lower_limit(Resource::Cpu, MAX_CPU_SECONDS)?;
    // Whoever can push must not be able to fill the disk with core dumps.
    Ok(set_dumpable_behavior(DumpableBehavior::NotDumpable)?)
}

fn mapped_bytes() -> io::Result<u64> {
    let status = fs::read_to_string("/proc/self/status")?;
    let size = status.lines().find_map(|line| line.strip_prefix("VmSize:")?.strip_suffix("kB"));
    let kibibytes: Option<u64> = size.and_then(|size| size.trim().parse().ok());
    kibibytes.map(|size| size << 10).ok_or_else(|| io::Error::other("/proc/self/status has no VmSize"))
}

/// Keeps a lower limit that the node already has.
fn lower_limit(resource: Resource, limit: u64) -> io::Result<()> {
    let Rlimit { current, maximum } = getrlimit(resource);
    let current = Some(current.map_or(limit, |current| current.min(limit)));
    Ok(setrlimit(resource, Rlimit { current, maximum })?)
}

fn perform(task: impl Task) -> io::Result<()> {
    let node = RemoteRepository::default();
    let output = task.perform(&node);
    if let Some(error) = node.error.take() {
        return Err(error);
    }
    match messages::oversize(&output) {
        Some(bytes) => send(&Request::TooLarge(bytes)),
        None => send(&Request::Done).and_then(|()| send(&output)),
    }
}

fn send<T: Serialize>(value: &T) -> io::Result<()> {
    let mut output = io::stdout().lock();
    output.write_all(&messages::encode_frame(value)?)?;
    output.flush()
}

fn receive<T: DeserializeOwned>() -> io::Result<T> {
    let (mut input, mut header) = (io::stdin().lock(), Header::default());
    input.read_exact(&mut header)?;
    let mut bytes = messages::allocate_buffer(header)?;
    input.read_exact(&mut bytes)?;
    messages::decode_value(&bytes)
}

/// The repository, as the node answers for it.
#[derive(Default)]
struct RemoteRepository {
    /// The changed paths, cached because every workflow with a path filter needs them.
    changed: OnceCell<Option<Vec<String>>>,
    /// A lookup failed, so the output is wrong.
    error: RefCell<Option<io::Error>>,
}

impl RemoteRepository {
    fn ask<T: DeserializeOwned>(&self, lookup: Lookup) -> Option<T> {
        let answer = send(&Request::Lookup(lookup)).and_then(|()| receive());
        answer.map_err(|error| self.error.replace(Some(error))).ok()
    }
}

impl Files for RemoteRepository {
    fn file(&self, uses: &str) -> Option<Vec<u8>> {
        self.ask(Lookup::File(uses.to_owned()))?
    }

    fn pin(&self, at: &Remote) -> PinResult {
        self.ask(Lookup::Pin(at.clone())).unwrap_or(PinResult::Unknown)
    }

    fn remote_file(&self, source: &ActionSource, path: &str) -> Option<Vec<u8>> {
        self.ask(Lookup::RemoteFile(source.clone(), path.to_owned()))?
    }

    fn prefers_javascript(&self, at: &Remote) -> bool {
        self.ask(Lookup::PrefersJavascript(at.clone())).unwrap_or(false)
    }
}

impl Repository for RemoteRepository {
    fn changed(&self) -> Option<Vec<String>> {
        self.changed.get_or_init(|| self.ask(Lookup::Changed)?).clone()
    }
}
