//! Keeps the readers of a program's output alive while that program cleans up.
//!
//! In `terraform apply | tee log`, a TERM for both would end `tee` at once. Terraform's next write would then end it
//! by SIGPIPE, with its lock held. So a reader takes its TERM only after its writers have ended.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use super::processes::Process;
#[cfg(target_os = "linux")]
use crate::sys::ptrace::Hold;

/// The standard output or error of a process. Only Linux shows these.
struct Output {
    /// The descriptor in `/proc`.
    path: PathBuf,
    /// Such as `pipe:[12]`.
    target: PathBuf,
}

/// A program that reads the output of others.
pub(super) struct Reader {
    pub id: u32,
    pub handles_term: bool,
    writers: BTreeSet<u32>,
    delay: Delay,
}

enum Delay {
    /// A filter such as `tee` goes on, and gets its TERM later. These are its pipes. They stay open, or it would take
    /// a part of its input for the whole.
    Filter(Vec<File>),
    /// A script could start its next command. So it is held, with its TERM waiting.
    Script {
        #[cfg(target_os = "linux")]
        _hold: Hold,
    },
}

impl Reader {
    fn delay(process: &Process, inputs: &[(u32, PathBuf)], found: &[Process]) -> Self {
        let has_children = found.iter().any(|other| other.parent == process.id);
        let pipes = inputs.iter().map(|(_, path)| open_for_writing(path)).collect::<Option<Vec<_>>>();
        let delay = match pipes.filter(|_| !has_children) {
            Some(pipes) => Delay::Filter(pipes),
            None => Delay::Script {
                #[cfg(target_os = "linux")]
                _hold: Hold::begin(vec![process.id]),
            },
        };

        let writers = inputs.iter().map(|(writer, _)| *writer).collect();
        Self { id: process.id, handles_term: process.handles_term, writers, delay }
    }

    pub(super) fn gets_term_later(&self) -> bool {
        matches!(self.delay, Delay::Filter(_))
    }

    /// Returns whether its writers have ended, and a filter has read their last words.
    pub(super) fn is_done(&self, running: &BTreeSet<u32>) -> bool {
        let has_input = match &self.delay {
            Delay::Filter(pipes) => pipes.iter().any(has_unread_bytes),
            Delay::Script { .. } => false,
        };
        !running.contains(&self.id) || (self.writers.is_disjoint(running) && !has_input)
    }
}

fn has_unread_bytes(pipe: &File) -> bool {
    rustix::io::ioctl_fionread(pipe).is_ok_and(|bytes| bytes > 0)
}

fn open_for_writing(pipe: &Path) -> Option<File> {
    OpenOptions::new().write(true).custom_flags(libc::O_NONBLOCK).open(pipe).ok()
}

/// Delays the readers of all programs that handle TERM, and the readers of those readers.
pub(super) fn delay_readers(found: &[Process]) -> Vec<Reader> {
    let mut writers = Vec::from_iter(found.iter().filter(|one| one.handles_term));
    if writers.is_empty() {
        return Vec::new();
    }

    let read_ends = Vec::from_iter(found.iter().flat_map(read_ends));
    let mut inputs = BTreeMap::<u32, Vec<(u32, PathBuf)>>::new();
    while let Some(writer) = writers.pop() {
        for output in outputs(writer.id) {
            let of_pipe = read_ends.iter().filter(|(_, pipe)| *pipe == output.target).map(|(one, _)| *one);
            let readers = of_pipe.chain(reader_of_socket(writer, &output, found));

            for reader in readers.filter(|one| one.id != writer.id) {
                if !reader.handles_term && !inputs.contains_key(&reader.id) {
                    writers.push(reader);
                }
                inputs.entry(reader.id).or_default().push((writer.id, output.path.clone()));
            }
        }
    }

    found.iter().filter_map(|one| Some(Reader::delay(one, inputs.get(&one.id)?, found))).collect()
}

fn outputs(process: u32) -> impl Iterator<Item = Output> {
    let paths = [1, 2].map(|number| PathBuf::from(format!("/proc/{process}/fd/{number}")));
    paths.into_iter().filter_map(|path| Some(Output { target: fs::read_link(&path).ok()?, path }))
}

/// Returns the pipes that a process has open for reading.
fn read_ends(process: &Process) -> impl Iterator<Item = (&Process, PathBuf)> {
    let descriptors = fs::read_dir(format!("/proc/{}/fd", process.id)).into_iter().flatten().flatten();
    // The mode of the link is that of the descriptor.
    let readable = descriptors.filter(|one| one.metadata().is_ok_and(|link| link.mode() & 0o400 != 0));
    let targets = readable.filter_map(|one| fs::read_link(one.path()).ok());
    targets.filter(|target| target.to_string_lossy().starts_with("pipe:")).map(move |pipe| (process, pipe))
}

/// Node gives its children sockets instead of pipes. `/proc` does not name the other end, but the process that has
/// made the pair is the nearest ancestor with another output.
fn reader_of_socket<'a>(writer: &Process, output: &Output, found: &'a [Process]) -> Option<&'a Process> {
    if !output.target.to_string_lossy().starts_with("socket:") {
        return None;
    }

    let parent_of = |child: &Process| found.iter().find(|one| one.id == child.parent);
    // An id that is used again during the search could make a circle of parents.
    let mut ancestors = std::iter::successors(parent_of(writer), |one| parent_of(one)).take(found.len());
    ancestors.find(|one| outputs(one.id).all(|own| own.target != output.target))
}
