//! Applies a job's problem matchers to its output. Matcher files and the source files that they report are
//! looked up only in the directories shared with the job. Blocking.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use common::system::System;
use domain::{Annotation, AnnotationLevel};
use rustix::fs::OFlags;
use workflow::steps::commands::Command;
use workflow::steps::matchers::{MatcherError, Matchers};

use crate::artifacts::SharedDirectory;

const MAX_FILE_BYTES: u64 = 64 * 1024;
/// Matchers ignore the rest of a line after this many bytes.
const MAX_LINE_BYTES: usize = 8 * 1024;
/// Maximum number of commands per job that add or remove matchers. Each one compiles a matcher file and
/// stores it in the replay log.
const MAX_CHANGES: usize = 200;
/// Maximum total time that a job may spend in matchers. Typical matchers need one second per million lines.
const MAX_TIME: Duration = Duration::from_secs(60);

/// Why a command cannot add or remove matchers.
#[derive(Debug, thiserror::Error)]
pub(super) enum ChangeError {
    #[error("expected either an owner or a file")]
    OwnerOrFile,
    #[error("a job can change them {MAX_CHANGES} times, and they may take {MAX_TIME:?} in all")]
    Limit,
    #[error("it is not in the workspace, in RUNNER_TEMP or among the files of an action")]
    Outside,
    #[error("expected a file of at most {MAX_FILE_BYTES} bytes")]
    NotSmallFile,
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Matcher(#[from] MatcherError),
}

/// The files of a job on another machine. The shared directories then hold only what the node has sent there.
pub trait RemoteFiles: std::fmt::Debug + Send + Sync {
    fn system(&self) -> System;

    /// Reads a regular file of at most `limit` bytes, by its portable path. Blocking.
    fn read(&self, path: &Path, limit: u64) -> io::Result<Vec<u8>>;
}

#[derive(Debug, Default)]
pub(super) struct ProblemScanner {
    remote: Option<Arc<dyn RemoteFiles>>,
    /// The directories shared with the job. The first is the workspace.
    directories: Vec<SharedDirectory>,
    /// The active matchers, one set for stdout and one for stderr.
    matchers: [Matchers; 2],
    lines: [Vec<u8>; 2],
    changes: usize,
    spent: Duration,
}

pub(super) fn warning(message: String) -> Annotation {
    let title = String::new();
    let file = String::new();
    Annotation { level: AnnotationLevel::Warning, message, title, file, line: 0, column: 0, step: 0 }
}

impl ProblemScanner {
    pub(super) fn new(directories: Vec<SharedDirectory>, remote: Option<Arc<dyn RemoteFiles>>) -> Self {
        Self { directories, remote, ..Self::default() }
    }

    /// Executes `add-matcher`. Returns an equivalent command that embeds the file's contents.
    pub(super) fn add(&mut self, file: &str) -> Result<Command, ChangeError> {
        self.change_within_limits(|problems| {
            let json = problems.read(file)?;
            problems.change(&json, &[])?;
            Ok(Command::Matchers { add: json, remove: Vec::new() })
        })
    }

    /// Executes `remove-matcher`. Like [`Self::add`], returns an equivalent command that needs no file.
    pub(super) fn remove(&mut self, owner: &str, file: &str) -> Result<Command, ChangeError> {
        self.change_within_limits(|problems| {
            let remove = match (owner, file) {
                (_, "") if !owner.is_empty() => vec![owner.to_owned()],
                ("", _) if !file.is_empty() => Matchers::parse(&problems.read(file)?)?.owners(),
                _ => return Err(ChangeError::OwnerOrFile),
            };
            problems.change("", &remove)?;
            Ok(Command::Matchers { add: String::new(), remove })
        })
    }

    fn change_within_limits(
        &mut self,
        change: impl FnOnce(&mut Self) -> Result<Command, ChangeError>,
    ) -> Result<Command, ChangeError> {
        self.changes += 1;
        if self.changes > MAX_CHANGES || self.spent > MAX_TIME {
            return Err(ChangeError::Limit);
        }
        let began = Instant::now();
        let changed = change(self);
        self.spent += began.elapsed();
        changed
    }

    /// Applies a [`Command::Matchers`]: removes the matchers of the listed owners, then adds those in the
    /// JSON `add`.
    pub(super) fn change(&mut self, add: &str, remove: &[String]) -> Result<(), ChangeError> {
        let new = if add.is_empty() { Matchers::default() } else { Matchers::parse(add)? };
        self.matchers.iter_mut().try_for_each(|matchers| {
            remove.iter().for_each(|owner| matchers.remove(owner));
            Ok(matchers.add(&new)?)
        })
    }

    /// Appends bytes to a stream's current line.
    pub(super) fn push(&mut self, stream: usize, bytes: &[u8]) {
        if !self.matchers[stream].is_empty() {
            let line = &mut self.lines[stream];
            line.extend_from_slice(&bytes[..bytes.len().min(MAX_LINE_BYTES - line.len())]);
        }
    }

    /// Discards a stream's current line without matching it, as is done for workflow commands.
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
        let line = &self.lines[stream];
        let began = Instant::now();
        let found = self.matchers[stream].match_line(line.strip_suffix(b"\r").unwrap_or(line));
        self.spent += began.elapsed();
        self.skip_line(stream);
        found.map(|found| Annotation { file: self.workspace_path(&found.file).unwrap_or_default(), ..found })
    }

    /// Matches a final unterminated line, then resets the matchers' state for the next step.
    pub(super) fn end_step(&mut self, stream: usize) -> Option<Annotation> {
        let found = if self.lines[stream].is_empty() { None } else { self.end_line(stream) };
        self.matchers[stream].reset();
        found
    }

    fn read(&self, file: &str) -> Result<String, ChangeError> {
        let (directory, path) = self.locate(file).ok_or(ChangeError::Outside)?;
        if let Some(remote) = &self.remote {
            let bytes = remote.read(&directory.in_job.join(path), MAX_FILE_BYTES)?;
            return Ok(io::read_to_string(&bytes[..])?);
        }
        // Use `NONBLOCK`, so that opening a FIFO does not wait for a writer.
        let file = File::from(open(directory, &path, OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY)?);
        let about = file.metadata()?;
        if !about.is_file() || about.len() > MAX_FILE_BYTES {
            return Err(ChangeError::NotSmallFile);
        }
        Ok(io::read_to_string(file.take(MAX_FILE_BYTES))?)
    }

    /// Returns a file's path relative to the workspace, or None if the workspace has no such file.
    fn workspace_path(&self, file: &str) -> Option<String> {
        let (directory, path) = self.locate(file)?;
        let is_there = directory.on_node == self.directories.first()?.on_node
            && open(directory, &path, OFlags::PATH).is_ok();
        path.into_os_string().into_string().ok().filter(|_| is_there)
    }

    /// Makes a path in the workspace relative, as forges need it. Returns any other unchanged.
    pub(super) fn relative_path(&self, file: &str) -> String {
        match self.locate(file).zip(self.directories.first()) {
            Some(((found, path), workspace)) if found.in_job == workspace.in_job => {
                path.to_string_lossy().into_owned()
            }
            _ => file.to_owned(),
        }
    }

    fn locate(&self, file: &str) -> Option<(&SharedDirectory, PathBuf)> {
        let system = self.remote.as_ref().map_or(System::Linux, |remote| remote.system());
        let path = safe_fs::normalized(&self.directories.first()?.in_job.join(system.portable_path(file)));
        self.directories.iter().find_map(|one| Some((one, path.strip_prefix(&one.in_job).ok()?.to_owned())))
    }
}

fn open(directory: &SharedDirectory, path: &Path, flags: OFlags) -> io::Result<OwnedFd> {
    safe_fs::open_beneath(directory.on_node.open()?.as_fd(), path, flags)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_and_time_are_limited() -> Result<(), ChangeError> {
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
