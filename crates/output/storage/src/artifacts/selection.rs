//! The files selected for an artifact. Stores them either packed, or loose as one blob per file. Blocking.

use std::fs::File;
use std::io::{Read, Take};
use std::path::Path;

use domain::{Artifact, Blob, Pack};

use super::globs::Globs;
use super::pack::{Packer, ProgressCallback};
use super::search::{MatchedFile, Skip, SkippedPaths, search};
use super::{Error, JobFileSystem, Limits, bad_name, io_error, path_problem};
use crate::blobs::Blobs;

/// Limits for an attempt's loose files, because their list must fit into one Raft command. The list's size
/// counts each file's name and path, plus [`ENTRY_BYTES`].
pub(super) const MAX_LOOSE_FILES: usize = 1000;
pub(super) const MAX_LIST_BYTES: usize = 256 * 1024;
pub(super) const ENTRY_BYTES: usize = 56;

pub struct Selection {
    view: JobFileSystem,
    limits: Limits,
    /// The files, sorted by their paths in the artifact.
    pub(super) files: Vec<(String, MatchedFile)>,
    /// Which paths were skipped, and why.
    pub warnings: Vec<String>,
}

impl Selection {
    pub(super) fn new(
        view: JobFileSystem,
        limits: Limits,
        mut files: Vec<(String, MatchedFile)>,
        left_out: SkippedPaths,
    ) -> Self {
        files.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        Self { view, limits, files, warnings: left_out.warnings() }
    }

    /// Selects the files of `x-troupe.artifacts`. They keep their paths in the workspace.
    pub fn from_patterns(
        mut view: JobFileSystem,
        patterns: &[String],
        limits: Limits,
    ) -> Result<Self, Error> {
        let workspace = view.layout.workspace.in_job.clone();
        let globs = Globs::with_base_directories(
            view.layout.system,
            patterns.iter().map(|pattern| (true, workspace.as_path(), pattern.as_str())),
        )?;
        let (found, mut left_out) = search(&mut view, &globs, Skip::Git, limits)?;
        let mut files = Vec::new();
        for file in found {
            let Some(path) = file.path.strip_prefix(&workspace).ok().and_then(Path::to_str) else {
                left_out.add(&view, &file.path, "the path is not UTF-8");
                continue;
            };
            if let Some(why) = path_problem(path) {
                return Err(bad_name(path, why));
            }
            files.push((path.to_owned(), file));
        }
        Ok(Self::new(view, limits, files, left_out))
    }

    /// Returns the path that each file will have in the artifact.
    pub fn paths(&self) -> impl Iterator<Item = &str> {
        self.files.iter().map(|(path, _)| path.as_str())
    }

    /// Opens one file after the other. Returns each with its path and size.
    pub fn readers(&self) -> impl Iterator<Item = (&str, u64, Result<Take<File>, Error>)> {
        self.files.iter().map(|(path, file)| (path.as_str(), file.size, self.open(file)))
    }

    /// Strips the directories from the paths. Use it only for a single file, because several paths could
    /// collide.
    #[must_use]
    pub fn without_directories(mut self) -> Self {
        self.files.iter_mut().for_each(|(path, _)| _ = path.drain(..path.rfind('/').map_or(0, |at| at + 1)));
        self
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    pub fn pack(&self, blobs: &Blobs, watcher: ProgressCallback) -> Result<Pack, Error> {
        let mut packer = Packer::new(blobs, self.limits, watcher)?;
        for (path, file) in &self.files {
            packer.add(path, file.mode, self.open(file)?, |e| io_error(&file.path, "read", e))?;
        }
        packer.finish()
    }

    /// Stores each file as its own blob, which needs no entry in the index. `earlier` lists the loose
    /// files that the attempt has already stored, which count towards the limits.
    pub fn store_loose(
        &self,
        name: &str,
        earlier: &[Artifact],
        blobs: &Blobs,
    ) -> Result<Vec<Artifact>, Error> {
        let others =
            earlier.iter().filter(|file| file.name != name).map(|file| file.name.len() + file.path.len());
        let list: Vec<_> = others.chain(self.files.iter().map(|(path, _)| name.len() + path.len())).collect();
        if list.len() > MAX_LOOSE_FILES
            || list.iter().sum::<usize>() + list.len() * ENTRY_BYTES > MAX_LIST_BYTES
        {
            return Err(Error::TooManyLoose);
        }
        let store = |(path, file): &(String, MatchedFile)| {
            let Blob { size, digest } =
                blobs.put(self.open(file)?).map_err(|e| io_error(path, "store", e))?;
            Ok(Artifact { name: name.to_owned(), path: path.clone(), size, digest })
        };
        self.files.iter().map(store).collect()
    }

    /// Opens a selected file. Reads stop at the size that the search saw, even if the file has grown since.
    fn open(&self, file: &MatchedFile) -> Result<Take<File>, Error> {
        let opened = self.view.open_file(file.real.as_ref().unwrap_or(&file.path));
        Ok(opened.map_err(|e| io_error(&file.path, "open", e))?.take(file.size))
    }
}
