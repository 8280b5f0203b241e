//! Finds the files that globs select, also behind links. Blocking.

use std::collections::VecDeque;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use rustix::fs::{AtFlags, FileType, OFlags, Stat, statat};

use super::globs::Globs;
use super::view::{MAX_LINKS, Target, View};
use super::{Error, Limits, io_error};

/// Maximum number of left-out paths to name.
const NAMED: usize = 10;
/// A few links to directories can multiply a tree without any loop. So links and what is behind them may add
/// only this many entries to a search for each file of the limit.
const LINKED_PER_FILE: u64 = 5;
/// Maximum number of links in the container whose targets are fetched. Each takes a request to the engine.
const MAX_FETCHED: usize = 100;

const LOOP: &str = "the link is a loop";
const TOO_MANY: &str = "there are too many links to follow";

/// What a search skips although the globs select it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Skip {
    Nothing,
    Hidden,
    /// Directories named `.git`, where a checkout keeps credentials.
    Git,
}

#[derive(Debug)]
pub(super) struct Found {
    /// The absolute path that the globs matched.
    pub(super) path: Box<Path>,
    /// The same without links. None if it has none.
    pub(super) real: Option<Box<Path>>,
    pub(super) size: u64,
    pub(super) mode: u32,
}

/// What was selected but cannot be kept.
#[derive(Debug, Default)]
pub(super) struct LeftOut {
    named: Vec<String>,
    count: usize,
}

impl LeftOut {
    pub(super) fn add(&mut self, view: &View, path: &Path, why: &str) {
        self.count += 1;
        if self.named.len() < NAMED {
            let path = path.strip_prefix(&view.layout.workspace.in_job).unwrap_or(path);
            self.named.push(format!("left out {path:?}: {why}"));
        }
    }

    pub(super) fn warnings(mut self) -> Vec<String> {
        self.named.sort();
        self.named.extend((self.count > NAMED).then(|| format!("left out {} more", self.count - NAMED)));
        self.named
    }
}

/// A path where the search starts, or a link that it met.
struct Way {
    path: PathBuf,
    /// Where the link itself is.
    link: PathBuf,
    /// The way to the directory in which the link was met. None for a start.
    before: Option<Rc<Way>>,
}

impl Way {
    /// The links that were followed, last first.
    fn links(&self) -> impl Iterator<Item = &Path> {
        let ways = std::iter::successors(Some(self), |way| way.before.as_deref());
        ways.filter(|way| way.before.is_some()).map(|way| way.link.as_path())
    }
}

#[derive(Clone, Copy)]
struct Rules<'a> {
    globs: &'a Globs,
    skip: Skip,
}

impl Rules<'_> {
    fn wants(self, path: &Path, as_directory: bool) -> bool {
        let is_selected = if as_directory { self.globs.enters(path) } else { self.globs.matches(path) };
        is_selected
            && !(self.skip == Skip::Hidden && self.globs.is_hidden(path))
            && !self.is_in_git(path, as_directory)
    }

    fn is_in_git(self, path: &Path, is_directory: bool) -> bool {
        self.skip == Skip::Git
            && path.iter().rev().skip(usize::from(!is_directory)).any(|part| part == ".git")
    }
}

struct Search<'a> {
    view: &'a mut View,
    rules: Rules<'a>,
    limits: Limits,
    ways: VecDeque<Way>,
    /// Entries that links may still add.
    linked: u64,
    /// Links, and their targets that were copied from the container.
    fetched: Vec<(PathBuf, PathBuf)>,
    found: Vec<Found>,
    bytes: u64,
    left_out: LeftOut,
}

/// The globs are absolute. Checks the limits before any file of a shared directory is read.
pub(super) fn search(
    view: &mut View,
    globs: &Globs,
    skip: Skip,
    limits: Limits,
) -> Result<(Vec<Found>, LeftOut), Error> {
    let (rules, mut ways) = (Rules { globs, skip }, VecDeque::new());
    for path in globs.heads().into_iter().map(PathBuf::from_iter) {
        if let Some(stage) = view.stage.as_mut().filter(|_| view.layout.is_of_container(&path)) {
            stage.copy(&path, &|path, as_directory| rules.wants(path, as_directory))?;
        }
        ways.push_back(Way { link: path.clone(), path, before: None });
    }
    let linked = limits.files.saturating_mul(LINKED_PER_FILE);
    let (fetched, found, left_out) = Default::default();
    let mut search = Search { view, rules, limits, ways, linked, fetched, found, bytes: 0, left_out };
    while let Some(way) = search.ways.pop_front() {
        search.follow(Rc::new(way))?;
    }
    Ok((search.found, search.left_out))
}

/// A path below the target of a link, as it is seen through the link.
fn through(link: &Path, target: &Path, path: &Path) -> Option<PathBuf> {
    Some(link.iter().chain(path.strip_prefix(target).ok()?).collect())
}

fn is_directory(stat: &Stat) -> bool {
    FileType::from_raw_mode(stat.st_mode) == FileType::Directory
}

impl Search<'_> {
    fn follow(&mut self, way: Rc<Way>) -> Result<(), Error> {
        if !self.rules.wants(&way.path, true) {
            return Ok(());
        }
        let why = match self.view.resolve(&way.link).map_err(|e| io_error(&way.path, "find", e))? {
            Target::Missing(_, false) => return Ok(()),
            Target::Found(real, stat) if self.rules.is_in_git(&real, is_directory(&stat)) => {
                "the link leads into .git"
            }
            Target::Found(real, stat) if !is_directory(&stat) => {
                let is_wanted = self.rules.wants(&way.path, false);
                return if is_wanted { self.add(&way.path, &real, &stat) } else { Ok(()) };
            }
            Target::Found(real, _) if way.links().any(|link| link.starts_with(&real)) => LOOP,
            Target::Found(..) if way.links().count() > MAX_LINKS => TOO_MANY,
            Target::Found(real, _) | Target::Missing(real, _)
                if real != way.path && self.lacks(&way, &real) =>
            {
                return self.fetch(way, real);
            }
            Target::Found(real, _) => return self.walk(&way, &real),
            Target::Missing(..) => "the link is broken",
            Target::Outside => "the link leads out of the workspace",
            Target::Loop => LOOP,
        };
        if way.before.is_none() || why == TOO_MANY || self.rules.wants(&way.path, false) {
            self.left_out.add(self.view, &way.path, why);
        }
        Ok(())
    }

    /// Whether the container may have more of this path than was copied.
    fn lacks(&self, way: &Way, path: &Path) -> bool {
        let covers = |(link, target): &(PathBuf, PathBuf)| {
            through(link, target, path)
                .is_some_and(|seen| *link == way.path || self.rules.wants(&seen, false))
        };
        self.view.layout.is_of_container(path)
            && !self.rules.wants(path, false)
            && !self.fetched.iter().any(covers)
    }

    fn fetch(&mut self, way: Rc<Way>, target: PathBuf) -> Result<(), Error> {
        let Some(stage) = self.view.stage.as_mut().filter(|_| self.fetched.len() < MAX_FETCHED) else {
            self.left_out.add(self.view, &way.path, TOO_MANY);
            return Ok(());
        };
        stage.copy(&target, &|path, as_directory| {
            through(&way.path, &target, path).is_some_and(|seen| self.rules.wants(&seen, as_directory))
        })?;
        self.fetched.push((way.path.clone(), target));
        self.follow(way)
    }

    fn walk(&mut self, way: &Rc<Way>, real: &Path) -> Result<(), Error> {
        if way.before.is_some() && self.linked == 0 {
            self.left_out.add(self.view, &way.path, TOO_MANY);
            return Ok(());
        }
        let root =
            self.view.open_path(real, OFlags::DIRECTORY).map_err(|e| io_error(&way.path, "open", e))?;
        trees::walk(root.as_fd(), |entry| {
            let (path, is_link) = (way.path.join(entry.path), entry.kind == FileType::Symlink);
            let is_wanted = self.rules.wants(&path, is_link || entry.kind == FileType::Directory);
            self.linked = self.linked.saturating_sub(u64::from(way.before.is_some() || is_link && is_wanted));
            match entry.kind {
                _ if !is_wanted => {}
                FileType::Directory => return Ok(true),
                FileType::Symlink if self.linked == 0 => self.left_out.add(self.view, &path, TOO_MANY),
                FileType::Symlink => {
                    self.ways.push_back(Way {
                        path,
                        link: real.join(entry.path),
                        before: Some(Rc::clone(way)),
                    });
                }
                _ => {
                    let stat = statat(entry.directory, entry.name, AtFlags::SYMLINK_NOFOLLOW);
                    let stat = stat.map_err(|e| io_error(&path, "find", e.into()))?;
                    self.add(&path, &real.join(entry.path), &stat)?;
                }
            }
            Ok(false)
        })
    }

    fn add(&mut self, path: &Path, real: &Path, stat: &Stat) -> Result<(), Error> {
        if FileType::from_raw_mode(stat.st_mode) != FileType::RegularFile {
            self.left_out.add(self.view, path, "it is not a regular file");
            return Ok(());
        }
        let size = stat.st_size as u64;
        self.bytes = self.bytes.saturating_add(size);
        let real = (real != path).then(|| real.into());
        self.found.push(Found { path: path.into(), real, size, mode: stat.st_mode });
        self.limits.check(self.found.len(), self.bytes)
    }
}
