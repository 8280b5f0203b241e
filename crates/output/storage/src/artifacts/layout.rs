//! Maps the paths that a job uses to locations on the node or in the job's container. Pure.

use std::path::{Component, Path, PathBuf};

use common::system::System;
use safe_fs::Folder;

use super::Error;

/// Directories of a container that belong to the kernel or to the node.
const SYSTEM_DIRECTORIES: [&str; 5] = ["/proc", "/sys", "/dev", "/troupe", "/troupe-init"];

/// A directory on the node that the job can also access, possibly under a different path.
#[derive(Debug, Clone)]
pub struct SharedDirectory {
    pub on_node: Folder,
    pub in_job: PathBuf,
}

/// The locations of a job's files. All paths are absolute, and in their portable form.
#[derive(Debug, Clone)]
pub struct Layout {
    pub workspace: SharedDirectory,
    /// The directory that workflows know as `runner.temp`.
    pub temp: SharedDirectory,
    /// Path of the event payload file, as the job sees it. Workflows upload this file for follow-up
    /// workflows.
    pub event: PathBuf,
    /// The home directory in the job's container. None if the job has no container.
    pub home: Option<PathBuf>,
    pub system: System,
    /// Whether the job runs on another machine. The node then has none of its files, not even the workspace.
    pub is_remote: bool,
}

impl Layout {
    /// Returns whether any line of `paths` names a path that exists only inside the job's container.
    #[must_use]
    pub fn needs_container(&self, paths: &str) -> bool {
        super::globs::pattern_lines(paths).any(|(_, line)| self.split_shared(line).is_none())
    }

    /// Returns the absolute path, as the job sees it, of a download's target directory.
    pub fn destination(&self, path: &str) -> Result<PathBuf, Error> {
        let (base, rest) = self.split(path)?;
        Ok(base.join(rest).components().collect())
    }

    /// Returns the shared directory that contains an absolute path, and the path relative to that directory.
    #[must_use]
    pub fn shared<'a>(&self, path: &'a Path) -> Option<(&SharedDirectory, &'a Path)> {
        self.job_directory(path).filter(|_| !self.is_remote)
    }

    fn job_directory<'a>(&self, path: &'a Path) -> Option<(&SharedDirectory, &'a Path)> {
        [&self.workspace, &self.temp]
            .into_iter()
            .find_map(|one| Some((one, path.strip_prefix(&one.in_job).ok()?)))
    }

    /// Splits a path or glob into an absolute directory and the rest.
    pub(super) fn split<'a>(&'a self, line: &'a str) -> Result<(&'a Path, &'a str), Error> {
        let bad = |why| Err(Error::BadPath { path: line.chars().take(200).collect(), why });
        if line.contains(char::is_control) {
            return bad("control characters are not allowed");
        }
        if line.split('/').any(|part| part == "..") {
            return bad("`..` is not supported: use a path from the workspace, from ~ or from /");
        }
        if let Some(shared) = self.split_shared(line) {
            return Ok(shared);
        }
        let Some(home) = &self.home else {
            return bad(
                "this node runs jobs as plain processes: use a path in the workspace or in runner.temp",
            );
        };
        let (base, rest) = line.strip_prefix('~').map_or((Path::new("/"), line), |rest| (home, rest));
        let rest = rest.trim_start_matches('/');
        let head = base.join(super::globs::literal_prefix(rest).join("/"));
        if self.shared(&head).is_none() && !self.is_container_path(&head) {
            return bad("name a directory of the job, not /, /proc, /sys, /dev or /troupe");
        }
        Ok((base, rest))
    }

    fn split_shared<'a>(&'a self, line: &'a str) -> Option<(&'a Path, &'a str)> {
        let path = Path::new(line);
        if path.is_relative() && !path.starts_with("~") {
            return Some((&self.workspace.in_job, line));
        }
        let (shared, rest) = self.job_directory(path)?;
        Some((&shared.in_job, rest.to_str()?))
    }

    /// Returns whether files at an absolute path may be copied out of the container.
    pub(super) fn is_container_path(&self, path: &Path) -> bool {
        let is_plain = path.parent().is_some() && path.components().all(|part| part != Component::ParentDir);
        let is_of_job = path == self.event
            || self.job_directory(path).is_some()
            || !SYSTEM_DIRECTORIES.iter().any(|other| path.starts_with(other));
        is_plain && is_of_job && self.shared(path).is_none()
    }
}
