//! Searches a workspace for JUnit reports that the workflow does not name. Blocking.

use std::io::{self, Read};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use domain::Timestamp;
use rustix::fs::{FileType, OFlags};

use super::search::{MatchedFile, SkippedPaths};
use super::{Error, JobFileSystem, Limits, Selection, io_error};

/// Every job waits for this search, so it leaves out what is large. The last three hold copies of test data.
const SKIPPED_DIRECTORIES: [&str; 13] = [
    ".git",
    ".cache",
    ".venv",
    "venv",
    "vendor",
    "node_modules",
    "site-packages",
    "__pycache__",
    "target/debug",
    "target/release",
    "target/classes",
    "target/test-classes",
    "build/resources",
];
const MAX_DEPTH: usize = 8;
const MAX_ENTRIES: usize = 200_000;
/// The root element follows at most a declaration and a comment.
const HEAD_BYTES: u64 = 2048;
/// The clock of a file system lags behind.
const CLOCK_SLACK_SECONDS: i64 = 2;

#[derive(Debug, Default)]
pub struct FoundReports {
    /// Relative to the workspace.
    pub paths: Vec<String>,
    /// Whether the search has ended at a limit, so that there may be more.
    pub is_cut: bool,
}

/// Finds the XML files with a `testsuite` that were written since `start`. Follows no links.
pub fn find_reports(view: &JobFileSystem, start: Timestamp) -> Result<FoundReports, Error> {
    let workspace = &view.layout.workspace.in_job;
    let root = match view.open_path(workspace, OFlags::DIRECTORY) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(FoundReports::default()),
        opened => opened.map_err(|e| io_error(workspace, "open", e))?,
    };
    let mut paths = Vec::new();
    let mut entries = 0;
    safe_fs::walk(root.as_fd(), |entry| {
        entries += 1;
        let is_xml = entry.kind == FileType::RegularFile && is_searched_for_reports(entry.path, false);
        if is_xml
            && entries <= MAX_ENTRIES
            && is_new_report(view, &workspace.join(entry.path), start).unwrap_or(false)
        {
            paths.extend(entry.path.to_str().map(str::to_owned));
        }
        Ok::<_, Error>(
            entry.kind == FileType::Directory
                && entries < MAX_ENTRIES
                && is_searched_for_reports(entry.path, true),
        )
    })?;
    Ok(FoundReports { paths, is_cut: entries >= MAX_ENTRIES })
}

impl Selection {
    /// Selects files by their paths in the workspace, which must have no links.
    pub fn from_paths(view: JobFileSystem, paths: Vec<String>, limits: Limits) -> Result<Self, Error> {
        let mut files = Vec::new();
        let mut bytes = 0;
        for name in paths {
            let path = view.layout.workspace.in_job.join(&name);
            let metadata = view
                .open_file(&path)
                .and_then(|file| file.metadata())
                .map_err(|e| io_error(&path, "open", e))?;
            bytes = metadata.len().saturating_add(bytes);
            files.push((
                name,
                MatchedFile { path: path.into(), real: None, size: metadata.len(), mode: metadata.mode() },
            ));
            limits.check(files.len(), bytes)?;
        }
        Ok(Self::new(view, limits, files, SkippedPaths::default()))
    }
}

/// Returns whether [`find_reports`] looks at a file, or into a directory, with this path in the workspace.
#[must_use]
pub fn is_searched_for_reports(path: &Path, is_directory: bool) -> bool {
    if is_directory {
        path.iter().count() < MAX_DEPTH && !SKIPPED_DIRECTORIES.iter().any(|name| path.ends_with(name))
    } else {
        path.extension().is_some_and(|end| end.eq_ignore_ascii_case("xml"))
    }
}

/// An older report comes from a cache, and is about another commit.
fn is_new_report(view: &JobFileSystem, path: &Path, start: Timestamp) -> io::Result<bool> {
    let file = view.open_file(path)?;
    if file.metadata()?.mtime().saturating_add(CLOCK_SLACK_SECONDS) < (start.0 / 1000).cast_signed() {
        return Ok(false);
    }
    let mut head = Vec::new();
    file.take(HEAD_BYTES).read_to_end(&mut head)?;
    Ok(diagnosis::junit::has_suite(&head))
}
