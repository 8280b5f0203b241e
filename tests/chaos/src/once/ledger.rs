//! Records when steps run, without asking the cluster, and decides when they end.
//!
//! A step reads from a named pipe whose path says who it is. The ledger finds the reader in this machine's table of
//! processes, and closes the pipe to complete the step. So a step needs no way through the node's firewall, and its
//! death shows even if its node is away.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use fixtures::effects::Step;
use fixtures::wait::{saw, until};
use rustix::fs::{Mode, OFlags};
use tokio::task::JoinSet;

use super::jobs::Job;
use crate::{now_millis, now_nanos};

const READER: &str = "/bin/cat";
const SCAN_INTERVAL: Duration = Duration::from_millis(50);

/// Returns the script of a step that writes to the ledger with this name.
pub(super) fn script(ledger: &str, step: Step) -> String {
    let pipe = format!("/tmp/{ledger},$CI_RUN_ID,$CI_JOB,$CI_RUN_ATTEMPT,{step:?}");
    format!("pipe={pipe}; rm -f $pipe; mkfifo $pipe; {READER} $pipe")
}

/// For how long steps run. None holds them until the pace changes.
#[derive(Debug, Clone, Copy, Default)]
pub struct Pace {
    pub checks: Option<Duration>,
    pub effects: Option<Duration>,
}

impl Pace {
    pub const HOLD: Self = Self { checks: None, effects: None };
    pub const HOLD_EFFECTS: Self = Self { checks: Some(Duration::ZERO), effects: None };
    pub const FINISH: Self = Self { checks: Some(Duration::ZERO), effects: Some(Duration::ZERO) };

    fn is_over(self, entry: &Entry, now: u64) -> bool {
        let length = match entry.step {
            Step::Check => self.checks,
            Step::Effect => self.effects,
        };
        length.is_some_and(|length| now >= entry.began + length.as_millis() as u64)
    }
}

/// One time that a step ran. Times are in milliseconds since 1970.
#[derive(Debug, Clone)]
pub struct Entry {
    pub run: String,
    pub job: String,
    pub attempt: usize,
    pub step: Step,
    pub began: u64,
    pub ended: Option<u64>,
    /// False if it still runs, or was cut short.
    pub is_completed: bool,
}

impl Entry {
    /// Reads the path of a step's pipe.
    fn parse(pipe: &str, began: u64) -> Option<Self> {
        let [_, run, job, attempt, step] = Vec::from_iter(pipe.split(','))[..] else { return None };
        Some(Self {
            run: run.to_owned(),
            job: job.to_owned(),
            attempt: attempt.parse().ok()?,
            step: [Step::Check, Step::Effect].into_iter().find(|known| format!("{known:?}") == step)?,
            began,
            ended: None,
            is_completed: false,
        })
    }
}

/// The process of a step.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Reader {
    /// Its directory in `/proc`.
    process: PathBuf,
    /// The path in its container.
    pipe: String,
}

impl Reader {
    /// Returns false if it has died, or has not opened the pipe yet.
    fn close_pipe(&self) -> bool {
        let path = self.process.join(format!("root{}", self.pipe));
        rustix::fs::open(path, OFlags::WRONLY | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty()).is_ok()
    }
}

#[derive(Default)]
struct Book {
    pace: Pace,
    entries: BTreeMap<Reader, Entry>,
}

impl Book {
    fn update(&mut self, readers: &[Reader], now: u64) {
        for reader in readers {
            let entry = Entry::parse(&reader.pipe, now).expect("the path names a step");
            self.entries.entry(reader.clone()).or_insert(entry);
        }

        for (reader, entry) in self.entries.iter_mut().filter(|(_, entry)| entry.ended.is_none()) {
            let is_alive = readers.contains(reader);
            entry.is_completed = is_alive && self.pace.is_over(entry, now) && reader.close_pipe();
            entry.ended = (entry.is_completed || !is_alive).then_some(now);
        }
    }
}

/// Watches the steps until it is dropped. It holds them at first.
pub struct Ledger {
    pub name: String,
    book: Arc<Mutex<Book>>,
    _scanner: JoinSet<()>,
}

impl Ledger {
    #[must_use]
    pub fn start() -> Self {
        let name = format!("ledger-{}-{}", std::process::id(), now_nanos());
        let book = Arc::<Mutex<Book>>::default();

        let mut scanner = JoinSet::new();
        scanner.spawn(scan(name.clone(), Arc::clone(&book)));
        Self { name, book, _scanner: scanner }
    }

    pub fn set_pace(&self, pace: Pace) {
        self.book.lock().unwrap().pace = pace;
    }

    #[must_use]
    pub fn entries(&self) -> Vec<Entry> {
        self.book.lock().unwrap().entries.values().cloned().collect()
    }

    /// Waits until the entries fulfil a condition. `what` completes the words "waiting until".
    pub async fn until(&self, what: &str, holds: impl Fn(&[Entry]) -> bool) {
        until(what, async || {
            let entries = self.entries();
            saw(format_args!("{entries:#?}"));
            holds(&entries).then_some(())
        })
        .await;
    }

    /// Waits until at least this many steps run at once.
    pub async fn until_running(&self, count: usize) {
        self.until(&format!("{count} steps run"), |entries| count_running(entries) >= count).await;
    }

    pub async fn until_idle(&self) {
        self.until("no step runs", |entries| count_running(entries) == 0).await;
    }

    /// Waits until a step of this job runs in an attempt after the first.
    pub async fn until_running_again(&self, job: Job, step: Step) {
        let is_wanted = |entry: &Entry| {
            entry.job == job.key && entry.step == step && entry.attempt > 1 && entry.ended.is_none()
        };
        self.until(&format!("{} runs again", job.key), |entries| entries.iter().any(is_wanted)).await;
    }
}

fn count_running(entries: &[Entry]) -> usize {
    entries.iter().filter(|entry| entry.ended.is_none()).count()
}

async fn scan(name: String, book: Arc<Mutex<Book>>) {
    loop {
        let readers = find_readers(&name);
        book.lock().unwrap().update(&readers, now_millis());
        tokio::time::sleep(SCAN_INTERVAL).await;
    }
}

fn find_readers(ledger: &str) -> Vec<Reader> {
    let start = format!("{READER}\0/tmp/{ledger},");
    let mut readers = Vec::new();

    for process in fs::read_dir("/proc").unwrap().flatten().map(|entry| entry.path()) {
        // The process may have ended, and some entries are no processes.
        let Ok(arguments) = fs::read_to_string(process.join("cmdline")) else { continue };
        if arguments.starts_with(&start) {
            let pipe = arguments[READER.len()..].trim_matches('\0').to_owned();
            readers.push(Reader { process, pipe });
        }
    }
    readers
}
