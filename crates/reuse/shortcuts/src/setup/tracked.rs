//! The tracked files that a set-up depends on. They are compared with a commit's listing, so a job knows whether a
//! snapshot fits before anything is checked out. Pure.
//!
//! Untracked files need no comparison: the set-up made them itself, from the same inputs.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::ops::Bound;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use domain::Digest;
use git::{Listing, TrackedKind};
use job_protocol::trace::Access;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::error::{Difference, Obstacle};
use storage::hashes;

/// A question about a commit. Paths are relative to its root.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Question {
    /// Whether the path exists, and of which kind it is.
    Kind(Vec<u8>),
    /// For a directory, this covers everything below it.
    Content(Vec<u8>),
    Names(Vec<u8>),
    /// Which files the patterns of a `hashFiles` call select.
    Matches(Vec<String>),
    /// The files that decide how git writes the others.
    Attributes,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct TrackedInputs {
    /// Where the job sees its workspace.
    workspace: String,
    /// Where the commit is checked out, relative to the workspace.
    checkout: String,
    /// A digest of each answer. None for a path that does not exist.
    answers: BTreeMap<Question, Option<[u8; 32]>>,
}

impl TrackedInputs {
    pub fn new(workspace: String, checkout: String, listing: &Listing) -> Self {
        let mut inputs = Self { workspace, checkout, answers: BTreeMap::new() };
        inputs.ask(Question::Attributes, listing);
        inputs
    }

    /// Adds a record of the trace. Fails if the set-up has looked into the repository itself.
    pub fn add_access(&mut self, access: Access, path: &Path, listing: &Listing) -> Result<(), Obstacle> {
        if access == Access::TrackedNames {
            self.ask(Question::Matches(vec!["**".to_owned()]), listing);
            return Ok(());
        }
        let is_whole = access == Access::Read && Path::new(&self.checkout).starts_with(path);
        let Ok(path) =
            path.strip_prefix(&self.checkout).or(if is_whole { Ok(Path::new("")) } else { Err(()) })
        else {
            return Ok(());
        };
        // A search for `**/name` lists `.git` too. Git itself always opens a file there.
        if path.starts_with(".git") {
            // The hooks are the same for every commit, and the trace does not tell writing from reading.
            let is_read = access == Access::Read && !path.starts_with(".git/hooks");
            return if is_read { Err(Obstacle::ReadsGit(path.to_owned())) } else { Ok(()) };
        }
        // Nothing below a path that the commit lacks can be tracked, and a submodule has one id for all its files.
        let mut from_top = Vec::from_iter(path.ancestors()).into_iter().rev().skip(1);
        let last_known =
            from_top.find(|part| listing.get(*part).is_none_or(|(kind, _)| *kind != TrackedKind::Directory));
        let bytes = last_known.unwrap_or(path).as_os_str().as_bytes().to_vec();
        let question = match (last_known.map(|part| listing.get(part)), access) {
            (Some(Some((TrackedKind::Submodule, _))), _) | (None | Some(Some(_)), Access::Read) => {
                Question::Content(bytes)
            }
            // The content stands for the size. The size of git's object would be wrong for a large file's pointer.
            (Some(Some(_)), Access::Measured) => Question::Content(bytes),
            (None, Access::Listed | Access::Searched) => Question::Names(bytes),
            _ => Question::Kind(bytes),
        };
        self.ask(question, listing);
        Ok(())
    }

    /// Such a search only names a cache, except that `setup-python` chooses the interpreter of each Poetry project that it
    /// finds.
    pub fn add_search_of_known_action(&mut self, listing: &Listing) {
        self.ask(Question::Matches(vec!["**/poetry.lock".to_owned()]), listing);
    }

    /// Returns whether a path of the workspace is a file of the commit, or lies in one of its submodules.
    pub fn has_file(&self, path: &Path, listing: &Listing) -> bool {
        let nearest = path
            .strip_prefix(&self.checkout)
            .ok()
            .and_then(|path| path.ancestors().find_map(|part| listing.get(part)));
        nearest.is_some_and(|(kind, _)| *kind != TrackedKind::Directory)
    }

    pub fn add_hash(&mut self, patterns: &[String], listing: &Listing) {
        let selected = self.selected(patterns, listing);
        let has_no_links =
            |all: &Vec<&PathBuf>| all.iter().all(|path| listing[*path].0 != TrackedKind::Symlink);
        // A link can lead to any file.
        let Some(selected) = selected.filter(has_no_links) else {
            return self.ask(Question::Content(Vec::new()), listing);
        };
        for path in selected {
            self.ask(Question::Content(path.as_os_str().as_bytes().to_vec()), listing);
        }
        self.ask(Question::Matches(patterns.to_vec()), listing);
    }

    /// Returns a digest that is equal for all commits which one snapshot with these questions would fit.
    pub fn digest_of(&self, listing: &Listing) -> Digest {
        let answers = self.answers.keys().map(|question| self.answer(question, listing).unwrap_or_default());
        answers.fold(Sha256::new(), Sha256::chain_update).finalize().into()
    }

    /// Fails with the first difference.
    pub fn check_same(&self, listing: &Listing) -> Result<(), Difference> {
        for (question, before) in &self.answers {
            let now = self.answer(question, listing);
            let shown = |path: &[u8]| match path {
                [] => "the repository".to_owned(),
                path => String::from_utf8_lossy(path).into_owned(),
            };
            return Err(match question {
                _ if now == *before => continue,
                Question::Kind(path) | Question::Content(path) | Question::Names(path)
                    if before.is_none() =>
                {
                    Difference::NewPath(shown(path))
                }
                Question::Kind(path) | Question::Content(path) | Question::Names(path) if now.is_none() => {
                    Difference::MissingPath(shown(path))
                }
                Question::Kind(path) | Question::Content(path) => Difference::Changed(shown(path)),
                Question::Names(path) => Difference::Names(shown(path)),
                Question::Matches(patterns) => Difference::Matches(patterns.clone()),
                Question::Attributes => Difference::Changed(".gitattributes".to_owned()),
            });
        }
        Ok(())
    }

    fn ask(&mut self, question: Question, listing: &Listing) {
        if !self.answers.contains_key(&question) {
            self.answers.insert(question.clone(), self.answer(&question, listing));
        }
    }

    fn answer(&self, question: &Question, listing: &Listing) -> Option<[u8; 32]> {
        let path = |bytes| Path::new(OsStr::from_bytes(bytes));
        let text = match question {
            Question::Kind(bytes) if bytes.is_empty() => String::new(),
            Question::Kind(bytes) => format!("{:?}", listing.get(path(bytes))?.0),
            Question::Content(bytes) if bytes.is_empty() => {
                format!("{:?}", Vec::from_iter(children(listing, Path::new(""))))
            }
            Question::Content(bytes) => format!("{:?}", listing.get(path(bytes))?),
            Question::Names(bytes) => {
                format!(
                    "{:?}",
                    Vec::from_iter(children(listing, path(bytes)).map(|(name, (kind, _))| (name, kind)))
                )
            }
            Question::Matches(patterns) => format!("{:?}", self.selected(patterns, listing)),
            Question::Attributes => {
                format!(
                    "{:?}",
                    Vec::from_iter(listing.iter().filter(|(path, _)| path.ends_with(".gitattributes")))
                )
            }
        };
        Some(Sha256::digest(text).into())
    }

    /// Includes all submodules, whose files are not listed.
    fn selected<'a>(&self, patterns: &[String], listing: &'a Listing) -> Option<Vec<&'a PathBuf>> {
        let is_selected = hashes::selection(patterns, Path::new(&self.workspace))?;
        let selected = listing.iter().filter(|(path, (kind, _))| match kind {
            TrackedKind::Directory => false,
            TrackedKind::Submodule => true,
            _ => is_selected(&Path::new(&self.checkout).join(path)),
        });
        Some(selected.map(|(path, _)| path).collect())
    }
}

fn children<'a>(
    listing: &'a Listing,
    directory: &'a Path,
) -> impl Iterator<Item = (&'a PathBuf, &'a (TrackedKind, String))> {
    let below = listing.range::<Path, _>((Bound::Excluded(directory), Bound::Unbounded));
    below
        .take_while(move |(path, _)| path.starts_with(directory))
        .filter(move |(path, _)| path.parent() == Some(directory))
}
