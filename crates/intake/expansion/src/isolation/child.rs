//! The expander child process. It sets its resource limits, runs one task from standard input, and exits.
//!
//! The child must not open repositories or connections. It requests all data from its parent, the node. Each such
//! request is a *lookup*.

use std::cell::{OnceCell, RefCell};
use std::fs;
use std::io::{self, Read, Write};

use common::oom_score;
use domain::ActionSource;
use rustix::process::{DumpableBehavior, Resource, Rlimit, getrlimit, set_dumpable_behavior, setrlimit};
use serde::Serialize;
use serde::de::DeserializeOwned;
use workflow::Remote;
use workflow::model::{Files, PinResult};

use super::messages::{self, Header, Lookup, Request, TaskMessage};
use super::tasks::{AnyTask, Repository, Task};
use super::{MAX_CPU_SECONDS, MAX_MEMORY_MIB};

const KIB: u64 = 1024;
const MIB: u64 = 1024 * KIB;

/// The child process's entry point. Call it before starting any thread, because threads reserve address
/// space.
///
/// # Errors
/// Fails if the resource limits cannot be set, or if communication with the node fails.
pub fn serve() -> io::Result<()> {
    limit_own_resources()?;

    let TaskMessage { clock_error_millis, task } = receive()?;
    // The node knows how wrong the machine's clock is. Apply the same correction here.
    clock::follow_parent(clock_error_millis);

    match task {
        AnyTask::Expand(task) => perform(*task),
        AnyTask::ReadTriggers(task) => perform(*task),
        AnyTask::FillInputs(task) => perform(*task),
        AnyTask::Decide(task) => perform(*task),
        AnyTask::ReadAction(task) => perform(*task),
        AnyTask::Survey(task) => perform(*task),
        AnyTask::FindDropped(task) => perform(*task),
    }
}

fn limit_own_resources() -> io::Result<()> {
    // Make the kernel's OOM killer pick this process rather than the node. Ignore errors: some sandboxes
    // forbid the write, and the memory limit works without it.
    drop(fs::write(oom_score::OWN_FILE, oom_score::EXPENDABLE.to_string()));

    // The binary and its libraries count as address space, too.
    lower_limit(Resource::As, mapped_bytes()? + MAX_MEMORY_MIB * MIB)?;
    lower_limit(Resource::Cpu, MAX_CPU_SECONDS)?;

    // Disable core dumps, so that a pushed workflow that crashes the child cannot fill the disk.
    Ok(set_dumpable_behavior(DumpableBehavior::NotDumpable)?)
}

/// Returns how much address space this process uses now.
fn mapped_bytes() -> io::Result<u64> {
    let status = fs::read_to_string("/proc/self/status")?;
    let size = status.lines().find_map(|line| line.strip_prefix("VmSize:")?.strip_suffix("kB"));

    match size.and_then(|size| size.trim().parse::<u64>().ok()) {
        Some(kibibytes) => Ok(kibibytes * KIB),
        None => Err(io::Error::other("/proc/self/status has no VmSize")),
    }
}

/// Lowers a soft resource limit to `limit`. Keeps an inherited limit that is already lower.
fn lower_limit(resource: Resource, limit: u64) -> io::Result<()> {
    let Rlimit { current, maximum } = getrlimit(resource);
    let lowered = current.map_or(limit, |inherited| inherited.min(limit));
    Ok(setrlimit(resource, Rlimit { current: Some(lowered), maximum })?)
}

/// Runs the task, and sends its output to the node.
fn perform(task: impl Task) -> io::Result<()> {
    let repository = RemoteRepository::default();
    let output = task.perform(&repository);
    if let Some(error) = repository.error.take() {
        return Err(error);
    }

    if let Some(bytes) = messages::size_if_too_large(&output) {
        return send(&Request::TooLarge(bytes));
    }
    send(&Request::Done)?;
    send(&output)
}

fn send<T: Serialize>(value: &T) -> io::Result<()> {
    let mut output = io::stdout().lock();
    output.write_all(&messages::encode_frame(value)?)?;
    output.flush()
}

fn receive<T: DeserializeOwned>() -> io::Result<T> {
    let mut input = io::stdin().lock();
    let mut header = Header::default();
    input.read_exact(&mut header)?;

    let mut bytes = messages::allocate_buffer(header)?;
    input.read_exact(&mut bytes)?;
    messages::decode_value(&bytes)
}

/// Gives a task access to the repository by forwarding each lookup to the node.
#[derive(Default)]
struct RemoteRepository {
    /// The changed paths, cached because every workflow with a path filter needs them.
    changed: OnceCell<Option<Vec<String>>>,
    /// Set if a lookup failed. The task's output is then unreliable and must be discarded.
    error: RefCell<Option<io::Error>>,
}

impl RemoteRepository {
    /// Sends a lookup and waits for its answer. A task cannot handle a broken pipe, so this stores the error and returns
    /// None. Callers may put any answer in its place, because `perform` discards the task's output after an error.
    fn ask<T: DeserializeOwned>(&self, lookup: Lookup) -> Option<T> {
        match send(&Request::Lookup(lookup)).and_then(|()| receive()) {
            Ok(answer) => Some(answer),
            Err(error) => {
                self.error.replace(Some(error));
                None
            }
        }
    }
}

impl Files for RemoteRepository {
    fn file(&self, uses: &str) -> Option<Vec<u8>> {
        self.ask(Lookup::File(uses.to_owned())).flatten()
    }

    fn pin(&self, at: &Remote) -> PinResult {
        self.ask(Lookup::Pin(at.clone())).unwrap_or(PinResult::Unknown)
    }

    fn full_ref(&self, source: &ActionSource) -> Option<String> {
        self.ask(Lookup::FullRef(source.clone())).flatten()
    }

    fn remote_file(&self, source: &ActionSource, path: &str) -> Option<Vec<u8>> {
        self.ask(Lookup::RemoteFile(source.clone(), path.to_owned())).flatten()
    }

    fn prefers_javascript(&self, at: &Remote) -> bool {
        self.ask(Lookup::PrefersJavascript(at.clone())).unwrap_or(false)
    }
}

impl Repository for RemoteRepository {
    fn changed(&self) -> Option<Vec<String>> {
        self.changed.get_or_init(|| self.ask(Lookup::Changed).flatten()).clone()
    }

    fn changed_for(&self, workflow: &str) -> Option<Vec<String>> {
        self.ask(Lookup::ChangedFor(workflow.to_owned())).flatten()
    }
}
