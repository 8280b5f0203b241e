//! Applies a job's problem matchers to its output. Reads their files, and looks for the files that they name, only in
//! the directories that the job shares with the node. Blocking.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use domain::{Annotation, AnnotationLevel};
use rustix::fs::OFlags;
use workflow::steps::commands::Command;
use workflow::steps::matchers::Matchers;

use crate::artifacts::SharedDirectory;

const MAX_FILE_BYTES: u64 = 64 * 1024;
/// Only this much of a line is matched.
const MAX_LINE_BYTES: usize = 8 * 1024;
/// Limits the commands that add or remove matchers. Each compiles a file, and the replay log stores it.
const MAX_CHANGES: usize = 200;
/// Limits the total time that a job spends on matchers. Usual matchers take a second for a million lines.
const MAX_TIME: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct ProblemScanner {
    /// The first is the workspace.
    directories: Vec<SharedDirectory>,
    /// By stream.
    matchers: [Matchers; 2],
    lines: [Vec<u8>; 2],
    changes: usize,
    spent: Duration,
}

pub(super) fn warning(message: String) -> Annotation {
    let (title, file) = (String::new(), String::new());
    Annotation { level: AnnotationLevel::Warning, message, title, file, line: 0, column: 0, step: 0 }
}

impl ProblemScanner {
    pub(super) fn new(directories: Vec<SharedDirectory>) -> Self {
        Self { directories, ..Self::default() }
    }

    /// Obeys `add-matcher`. Returns the command that does the same without the file, or why it cannot be used.
    pub(super) fn add(&mut self, file: &str) -> Result<Command, String> {
        self.within_budget(|problems| {
            let json = problems.read(file)?;
            problems.change(&json, &[])?;
            Ok(Command::Matchers { add: json, remove: Vec::new() })
        })
    }

    /// Like [`Self::add`], for `remove-matcher`.
    pub(super) fn remove(&mut self, owner: &str, file: &str) -> Result<Command, String> {
        self.within_budget(|problems| {
            let remove = match (owner, file) {
                (_, "") if !owner.is_empty() => vec![owner.to_owned()],
                ("", _) if !file.is_empty() => Matchers::parse(&problems.read(file)?)?.owners(),
                _ => return Err("expected either an owner or a file".to_owned()),
            };
            problems.change("", &remove)?;
            Ok(Command::Matchers { add: String::new(), remove })
        })
    }

    fn within_budget(
        &mut self,
        change: impl FnOnce(&mut Self) -> Result<Command, String>,
    ) -> Result<Command, String> {
        self.changes += 1;
        if self.changes > MAX_CHANGES || self.spent > MAX_TIME {
            return Err(format!(
                "a job can change them {MAX_CHANGES} times, and they may take {MAX_TIME:?} in all"
            ));
        }
        let began = Instant::now();
        let changed = change(self);
        self.spent += began.elapsed();
        changed
    }

    /// See [`Command::Matchers`].
    pub(super) fn change(&mut self, add: &str, remove: &[String]) -> Result<(), String> {
        let new = if add.is_empty() { Matchers::default() } else { Matchers::parse(add)? };
        self.matchers.iter_mut().try_for_each(|matchers| {
            remove.iter().for_each(|owner| matchers.remove(owner));
            matchers.add(&new)
        })
    }

    /// Continues the current line of a stream.
    pub(super) fn push(&mut self, stream: usize, bytes: &[u8]) {
        if !self.matchers[stream].is_empty() {
            let line = &mut self.lines[stream];
            line.extend_from_slice(&bytes[..bytes.len().min(MAX_LINE_BYTES - line.len())]);
        }
    }

    /// Drops the current line, because it was a command.
    pub(super) fn skip_line(&mut self, stream: usize) {
        self.lines[stream].clear();
    }

    pub(super) fn end_line(&mut self, stream: usize) -> Option<Annotation> {
        if self.matchers[stream].is_empty() {
            self.skip_line(stream);
            return None;
        } else if self.spent > MAX_TIME {
            self.matchers = Default::default();
            return Some(warning(format!("the problem matchers are removed: they have taken {MAX_TIME:?}")));
        }
        let (line, began) = (&self.lines[stream], Instant::now());
        let found = self.matchers[stream].read(line.strip_suffix(b"\r").unwrap_or(line));
        self.spent += began.elapsed();
        self.skip_line(stream);
        found.map(|found| Annotation { file: self.in_workspace(&found.file).unwrap_or_default(), ..found })
    }

    /// Also reads the last line, if it has no end.
    pub(super) fn end_step(&mut self, stream: usize) -> Option<Annotation> {
        let found = if self.lines[stream].is_empty() { None } else { self.end_line(stream) };
        self.matchers[stream].reset();
        found
    }

    fn read(&self, file: &str) -> Result<String, String> {
        let outside = "it is not in the workspace, in RUNNER_TEMP or among the files of an action";
        let (directory, path) = self.locate(file).ok_or(outside)?;
        let read = || {
            // Opening must not wait for the other end of a FIFO.
            let file =
                File::from(open(directory, &path, OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY)?);
            let about = file.metadata()?;
            if !about.is_file() || about.len() > MAX_FILE_BYTES {
                return Err(io::Error::other(format!("expected a file of at most {MAX_FILE_BYTES} bytes")));
            }
            io::read_to_string(file.take(MAX_FILE_BYTES))
        };
        read().map_err(|error| error.to_string())
    }

    /// The path of a file from the workspace. None if it does not exist there.
    fn in_workspace(&self, file: &str) -> Option<String> {
        let (directory, path) = self.locate(file)?;
        let is_there = directory.on_node == self.directories.first()?.on_node
            && open(directory, &path, OFlags::PATH).is_ok();
        path.into_os_string().into_string().ok().filter(|_| is_there)
    }

    fn locate(&self, file: &str) -> Option<(&SharedDirectory, PathBuf)> {
        let path = safe_fs::normalized(&self.directories.first()?.in_job.join(file));
        self.directories.iter().find_map(|one| Some((one, path.strip_prefix(&one.in_job).ok()?.to_owned())))
    }
}

fn open(directory: &SharedDirectory, path: &Path, flags: OFlags) -> io::Result<OwnedFd> {
    safe_fs::open_beneath(safe_fs::open_root(&directory.on_node)?.as_fd(), path, flags)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_and_time_are_limited() -> Result<(), String> {
        let mut problems = ProblemScanner::default();
        assert_eq!((0..1000).filter(|_| problems.remove("owner", "").is_ok()).count(), MAX_CHANGES);
        problems
            .change(r#"{"problemMatcher":[{"owner":"o","pattern":[{"regexp":".+","message":0}]}]}"#, &[])?;
        let mut level_after = |spent| {
            problems.spent = spent;
            problems.push(0, b"line");
            problems.end_line(0).map(|found| found.level)
        };
        let levels = [Duration::ZERO, 2 * MAX_TIME, 2 * MAX_TIME].map(&mut level_after);
        assert_eq!(levels, [Some(AnnotationLevel::Error), Some(AnnotationLevel::Warning), None]);
        Ok(())
    }
}
