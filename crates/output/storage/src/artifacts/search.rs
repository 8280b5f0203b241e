//! Finds a job's files that match a list of globs, following symlinks. Blocking.

use std::collections::VecDeque;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use rustix::fs::{AtFlags, FileType, OFlags, Stat, statat};

use super::globs::Globs;
use super::job_files::{JobFileSystem, MAX_LINKS, Target};
use super::{Error, Limits, io_error};

/// Maximum number of skipped paths that are named in warnings.
const MAX_REPORTED_PATHS: usize = 10;
/// Limits the entries that a search visits through symlinks, as a multiple of the file limit. A few directory
/// links can multiply the size of a tree even without a loop.
const LINK_BUDGET_PER_FILE: u64 = 5;
/// Maximum number of symlink targets to fetch from the container. Each costs a request to the container
/// engine.
const MAX_FETCHED_LINKS: usize = 100;

const LINK_LOOP: &str = "the link is a loop";
const TOO_MANY_LINKS: &str = "there are too many links to follow";

/// Which files a search skips even though they match the globs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Skip {
    Nothing,
    Hidden,
    /// Directories named `.git`, where a checkout keeps credentials.
    Git,
}

#[derive(Debug)]
pub(super) struct MatchedFile {
    /// The absolute path that the globs matched.
    pub(super) path: Box<Path>,
    /// The path with links resolved. None if it contains no links.
    pub(super) real: Option<Box<Path>>,
    pub(super) size: u64,
    pub(super) mode: u32,
}

/// Paths that matched but cannot be stored.
#[derive(Debug, Default)]
pub(super) struct SkippedPaths {
    named: Vec<String>,
    count: usize,
}

impl SkippedPaths {
    pub(super) fn add(&mut self, view: &JobFileSystem, path: &Path, why: &str) {
        self.count += 1;
        if self.named.len() < MAX_REPORTED_PATHS {
            let path = path.strip_prefix(&view.layout.workspace.in_job).unwrap_or(path);
            self.named.push(format!("left out {path:?}: {why}"));
        }
    }

    pub(super) fn warnings(mut self) -> Vec<String> {
        self.named.sort();
        self.named.extend(
            (self.count > MAX_REPORTED_PATHS)
                .then(|| format!("left out {} more", self.count - MAX_REPORTED_PATHS)),
        );
        self.named
    }
}

/// A path where the search starts, or a link that it follows.
struct SearchRoot {
    path: PathBuf,
    /// The path to resolve: the link's real location, or the starting path.
    link: PathBuf,
    /// The search root below which this link was found. None for an initial root.
    parent: Option<Rc<SearchRoot>>,
}

impl SearchRoot {
    /// Returns the symlinks that were followed to reach this root, innermost first.
    fn links(&self) -> impl Iterator<Item = &Path> {
        let ways = std::iter::successors(Some(self), |origin| origin.parent.as_deref());
        ways.filter(|origin| origin.parent.is_some()).map(|origin| origin.link.as_path())
    }
}

#[derive(Clone, Copy)]
struct Rules<'a> {
    globs: &'a Globs,
    skip: Skip,
}

impl Rules<'_> {
    fn selects(self, path: &Path, as_directory: bool) -> bool {
        let is_selected =
            if as_directory { self.globs.should_descend(path) } else { self.globs.matches(path) };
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
    view: &'a mut JobFileSystem,
    rules: Rules<'a>,
    limits: Limits,
    pending_roots: VecDeque<SearchRoot>,
    /// How many more entries the search may visit through symlinks.
    link_budget: u64,
    /// The symlinks whose targets were already copied from the container, as (link, target).
    fetched: Vec<(PathBuf, PathBuf)>,
    found: Vec<MatchedFile>,
    bytes: u64,
    left_out: SkippedPaths,
}

/// Returns the files that match the absolute `globs`, and the paths that had to be skipped. Checks the limits
/// before any file in a shared directory is read.
pub(super) fn search(
    view: &mut JobFileSystem,
    globs: &Globs,
    skip: Skip,
    limits: Limits,
) -> Result<(Vec<MatchedFile>, SkippedPaths), Error> {
    let rules = Rules { globs, skip };
    let mut ways = VecDeque::new();
    for path in globs.search_roots().into_iter().map(PathBuf::from_iter) {
        if let Some(stage) = view.stage.as_mut().filter(|_| view.layout.is_container_path(&path)) {
            stage.copy(&path, &|path, as_directory| rules.selects(path, as_directory))?;
        }
        ways.push_back(SearchRoot { link: path.clone(), path, parent: None });
    }
    let linked = limits.files.saturating_mul(LINK_BUDGET_PER_FILE);
    let (fetched, found, left_out) = Default::default();
    let mut search = Search {
        view,
        rules,
        limits,
        pending_roots: ways,
        link_budget: linked,
        fetched,
        found,
        bytes: 0,
        left_out,
    };
    while let Some(origin) = search.pending_roots.pop_front() {
        search.follow(Rc::new(origin))?;
    }
    Ok((search.found, search.left_out))
}

/// Rewrites a path below a symlink's `target` as the equivalent path below the `link`.
fn path_through_link(link: &Path, target: &Path, path: &Path) -> Option<PathBuf> {
    Some(link.iter().chain(path.strip_prefix(target).ok()?).collect())
}

fn is_directory(stat: &Stat) -> bool {
    FileType::from_raw_mode(stat.st_mode) == FileType::Directory
}

impl Search<'_> {
    fn follow(&mut self, origin: Rc<SearchRoot>) -> Result<(), Error> {
        if !self.rules.selects(&origin.path, true) {
            return Ok(());
        }
        let why = match self.view.resolve(&origin.link).map_err(|e| io_error(&origin.path, "find", e))? {
            Target::Missing(_, false) => return Ok(()),
            Target::Found(real, stat) if self.rules.is_in_git(&real, is_directory(&stat)) => {
                "the link leads into .git"
            }
            Target::Found(real, stat) if !is_directory(&stat) => {
                let is_wanted = self.rules.selects(&origin.path, false);
                return if is_wanted { self.add(&origin.path, &real, &stat) } else { Ok(()) };
            }
            Target::Found(real, _) if origin.links().any(|link| link.starts_with(&real)) => LINK_LOOP,
            Target::Found(..) if origin.links().count() > MAX_LINKS => {
                self.left_out.add(self.view, &origin.path, TOO_MANY_LINKS);
                return Ok(());
            }
            Target::Found(real, _) | Target::Missing(real, _)
                if real != origin.path && self.needs_fetch(&origin, &real) =>
            {
                return self.fetch(origin, real);
            }
            Target::Found(real, _) => return self.walk(&origin, &real),
            Target::Missing(..) => "the link is broken",
            Target::Outside => "the link leads out of the workspace",
            Target::Loop => LINK_LOOP,
        };
        if origin.parent.is_none() || self.rules.selects(&origin.path, false) {
            self.left_out.add(self.view, &origin.path, why);
        }
        Ok(())
    }

    /// Returns whether a symlink's target still has to be copied from the container.
    fn needs_fetch(&self, origin: &SearchRoot, path: &Path) -> bool {
        let covers = |(link, target): &(PathBuf, PathBuf)| {
            path_through_link(link, target, path)
                .is_some_and(|seen| *link == origin.path || self.rules.selects(&seen, false))
        };
        self.view.layout.is_container_path(path)
            && !self.rules.selects(path, false)
            && !self.fetched.iter().any(covers)
    }

    fn fetch(&mut self, origin: Rc<SearchRoot>, target: PathBuf) -> Result<(), Error> {
        let Some(stage) = self.view.stage.as_mut().filter(|_| self.fetched.len() < MAX_FETCHED_LINKS) else {
            self.left_out.add(self.view, &origin.path, TOO_MANY_LINKS);
            return Ok(());
        };
        stage.copy(&target, &|path, as_directory| {
            path_through_link(&origin.path, &target, path)
                .is_some_and(|seen| self.rules.selects(&seen, as_directory))
        })?;
        self.fetched.push((origin.path.clone(), target));
        self.follow(origin)
    }

    fn walk(&mut self, origin: &Rc<SearchRoot>, real: &Path) -> Result<(), Error> {
        if origin.parent.is_some() && self.link_budget == 0 {
            self.left_out.add(self.view, &origin.path, TOO_MANY_LINKS);
            return Ok(());
        }
        let root =
            self.view.open_path(real, OFlags::DIRECTORY).map_err(|e| io_error(&origin.path, "open", e))?;
        safe_fs::walk(root.as_fd(), |entry| {
            let path = origin.path.join(entry.path);
            let is_link = entry.kind == FileType::Symlink;
            let is_wanted = self.rules.selects(&path, is_link || entry.kind == FileType::Directory);
            self.link_budget =
                self.link_budget.saturating_sub(u64::from(origin.parent.is_some() || is_link && is_wanted));
            match entry.kind {
                _ if !is_wanted => {}
                FileType::Directory => return Ok(true),
                FileType::Symlink if self.link_budget == 0 => {
                    self.left_out.add(self.view, &path, TOO_MANY_LINKS)
                }
                FileType::Symlink => {
                    self.pending_roots.push_back(SearchRoot {
                        path,
                        link: real.join(entry.path),
                        parent: Some(Rc::clone(origin)),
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
        self.found.push(MatchedFile { path: path.into(), real, size, mode: stat.st_mode });
        self.limits.check(self.found.len(), self.bytes)
    }
}
