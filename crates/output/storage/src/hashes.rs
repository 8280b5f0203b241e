//! Computes `hashFiles` as GitHub does: the SHA-256 of the SHA-256 digests of all matching files, in the
//! order of their paths. A symbolic link counts as its target file if that is in the workspace. Links to
//! directories are followed only on the way to where a search starts, unless the first pattern asks for all.
//! Specified in actions/runner
//! `src/Misc/expressionFunc/hashFiles`.
//!
//! The job controls these files, so each computation has limits and can be cancelled at any time.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, BorrowedFd};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::artifacts::{PatternBudget, PatternLimit};
use common::system::System;
use globset::{GlobBuilder, GlobMatcher};
use rustix::fs::{FileType, OFlags};
use safe_fs::Folder;
use sha2::{Digest, Sha256};
use tokio_util::sync::CancellationToken;

use super::symlinks;

/// Limits for one `hashFiles` call. The time limit is the same as on GitHub.
pub const LIMITS: HashLimits = HashLimits { files: 100_000, bytes: 64 << 30, time: Duration::from_secs(120) };
/// Passed as the first pattern, this option makes `hashFiles` follow symlinks to directories.
pub const FOLLOW_LINKS_OPTION: &str = "--follow-symbolic-links";
/// Maximum number of directory symlinks to follow in one path.
const MAX_DEPTH: usize = 20;
const CHUNK_BYTES: usize = 256 * 1024;

#[derive(Debug, thiserror::Error)]
pub enum HashError {
    #[error("cancelled")]
    Cancelled,
    #[error("timed out after {} seconds", .0.as_secs())]
    TimedOut(Duration),
    #[error("more than {0} files match")]
    TooManyFiles(usize),
    #[error("the matching files have more than {0} bytes")]
    TooManyBytes(u64),
    #[error("the pattern {pattern:.200}: {source}")]
    PatternLimit { pattern: String, source: PatternLimit },
    #[error("the pattern {pattern:?}: {source}")]
    InvalidPattern { pattern: String, source: globset::Error },
    #[error("cannot {action} {}: {source}", path.display())]
    File { action: &'static str, path: PathBuf, source: io::Error },
    #[error(transparent)]
    Walk(#[from] safe_fs::Error),
}

#[derive(Debug, Clone, Copy)]
pub struct HashLimits {
    pub files: usize,
    pub bytes: u64,
    pub time: Duration,
}

impl HashLimits {
    /// Fails if a computation that began at this time must end.
    pub fn check(self, began: Instant, stop: &CancellationToken) -> Result<(), HashError> {
        match () {
            () if stop.is_cancelled() => Err(HashError::Cancelled),
            () if began.elapsed() >= self.time => Err(HashError::TimedOut(self.time)),
            () => Ok(()),
        }
    }
}

/// The arguments of one `hashFiles` call.
pub struct HashPatterns {
    /// Whether all links to directories are followed.
    follows_links: bool,
    patterns: Vec<Pattern>,
}

impl HashPatterns {
    pub fn parse(arguments: &[String], path_in_job: &Path, system: System) -> Result<Self, HashError> {
        let follows_links =
            arguments.first().is_some_and(|first| first.eq_ignore_ascii_case(FOLLOW_LINKS_OPTION));
        let patterns = parse_patterns(&arguments[usize::from(follows_links)..], path_in_job, system)?;
        Ok(Self { follows_links, patterns })
    }

    /// Returns whether a link to a directory at `path` is followed. A search that starts above it does not follow it.
    pub fn follows(&self, path: &Path) -> bool {
        let starts = || self.patterns.iter().filter(|one| !one.is_exclusion).map(|one| &one.start);
        self.follows_links
            || starts().any(|start| start.starts_with(path)) && !starts().any(|start| path.starts_with(start))
    }

    /// `path` is relative to the workspace.
    pub fn selects(&self, path: &Path) -> bool {
        self.patterns
            .iter()
            .rfind(|pattern| pattern.glob.is_match(path))
            .is_some_and(|pattern| !pattern.is_exclusion)
    }
}

/// Hashes files of a workspace, which the job sees at `path_in_job`. Blocking.
pub fn hash_files(
    workspace: &Folder,
    path_in_job: &Path,
    patterns: &[String],
    stop: &CancellationToken,
) -> Result<String, HashError> {
    hash_within_limits(workspace, path_in_job, patterns, LIMITS, stop)
}

/// Reads a regular file of at most `limit` bytes from a workspace. Follows only symlinks that stay in the
/// workspace. Blocking.
pub fn read_workspace_file(
    workspace: &Folder,
    path_in_job: &Path,
    path: &Path,
    limit: u64,
) -> Option<Vec<u8>> {
    let root = workspace.open().ok()?;
    let mut bytes = Vec::new();
    let file = open_regular_file(root.as_fd(), &symlinks::resolve(root.as_fd(), path, path_in_job)?).ok()?;
    (file.take(limit + 1).read_to_end(&mut bytes).ok()? as u64 <= limit).then_some(bytes)
}

/// Returns which paths a `hashFiles` call selects or passes through. Returns None if it follows all links, or is invalid.
pub fn selection(patterns: &[String], path_in_job: &Path) -> Option<impl Fn(&Path) -> bool + use<>> {
    let patterns =
        HashPatterns::parse(patterns, path_in_job, System::Linux).ok().filter(|all| !all.follows_links)?;
    Some(move |path: &Path| patterns.selects(path) || patterns.follows(path))
}

struct Pattern {
    glob: GlobMatcher,
    /// The part before the first wildcard.
    start: PathBuf,
    /// Whether matching files are excluded.
    is_exclusion: bool,
}

/// Returns the hash in hexadecimal, or an empty string if nothing matches. Blocking.
pub fn hash_within_limits(
    workspace: &Folder,
    path_in_job: &Path,
    patterns: &[String],
    limits: HashLimits,
    stop: &CancellationToken,
) -> Result<String, HashError> {
    let patterns = HashPatterns::parse(patterns, path_in_job, System::Linux)?;
    let since = Instant::now();
    let check_limits = || limits.check(since, stop);
    let failed = |action, path: &Path, source| HashError::File { action, path: path.to_owned(), source };
    let root = workspace.open().map_err(|e| failed("open", Path::new("the workspace"), e))?;
    let is_wanted = |path: &Path| patterns.selects(path);
    // `files` holds each match's visible path and real path. `left` holds the directories still to search,
    // each with the symlinks followed to reach it.
    let mut files = Vec::new();
    let mut left = vec![(PathBuf::new(), PathBuf::new(), LinkChain::new())];
    while let Some((name, from, chain)) = left.pop() {
        let opened = match chain.is_empty() {
            true => None,
            false => Some(
                safe_fs::open_beneath(root.as_fd(), &from, OFlags::DIRECTORY)
                    .map_err(|e| failed("open", &name, e))?,
            ),
        };
        safe_fs::walk(opened.as_ref().map_or(root.as_fd(), AsFd::as_fd), |entry| {
            let path = name.join(entry.path);
            let real_path = from.join(entry.path);
            match entry.kind {
                FileType::Directory => return Ok(true),
                FileType::RegularFile if is_wanted(&path) => files.push((path, real_path)),
                FileType::Symlink if patterns.follows(&path) || is_wanted(&path) => {
                    if let Some(real) = symlinks::resolve(root.as_fd(), &real_path, path_in_job) {
                        match file_type_at(root.as_fd(), &real) {
                            Some(FileType::RegularFile) if is_wanted(&path) => files.push((path, real)),
                            Some(FileType::Directory)
                                if patterns.follows(&path) && chain.len() < MAX_DEPTH =>
                            {
                                let to = real_path.parent().unwrap_or(Path::new("")).to_owned();
                                let chain = [&chain[..], &[(from.clone(), to)]].concat();
                                if !was_visited(&chain, &real) {
                                    left.push((path, real, chain));
                                }
                            }
                            _ => {}
                        }
                    }
                }
                _ => {}
            }
            if files.len() > limits.files || left.len() > limits.files {
                return Err(HashError::TooManyFiles(limits.files));
            }
            check_limits().map(|()| false)
        })?;
    }
    if files.is_empty() {
        return Ok(String::new());
    }
    files.sort();
    let mut whole = Sha256::new();
    let mut left = limits.bytes;
    let mut chunk = vec![0; CHUNK_BYTES];
    for (path, real_path) in files {
        let mut file = open_regular_file(root.as_fd(), &real_path).map_err(|e| failed("open", &path, e))?;
        let mut one = Sha256::new();
        loop {
            check_limits()?;
            let count = match file.read(&mut chunk) {
                Ok(0) => break,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                read => read.map_err(|e| failed("read", &path, e))?,
            };
            left = left.checked_sub(count as u64).ok_or(HashError::TooManyBytes(limits.bytes))?;
            one.update(&chunk[..count]);
        }
        whole.update(one.finalize());
    }
    Ok(hex::encode(whole.finalize()))
}

/// The directory symlinks followed so far. Each pair holds the directory where a search started and the
/// directory where it found the next symlink.
type LinkChain = Vec<(PathBuf, PathBuf)>;

/// Returns whether the search already passed through `directory`, in which case a symlink to it is a loop.
fn was_visited(chain: &LinkChain, directory: &Path) -> bool {
    chain.iter().any(|(from, to)| directory.starts_with(from) && to.starts_with(directory))
}

fn file_type_at(root: BorrowedFd<'_>, path: &Path) -> Option<FileType> {
    let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
    let found = safe_fs::open_beneath(root, path, OFlags::PATH).ok()?;
    Some(FileType::from_raw_mode(rustix::fs::fstat(found).ok()?.st_mode))
}

/// Opens a regular file without blocking, even if the job has replaced it with a FIFO since it was listed.
pub fn open_regular_file(root: BorrowedFd<'_>, path: &Path) -> io::Result<File> {
    let file = File::from(safe_fs::open_beneath(root, path, OFlags::RDONLY | OFlags::NONBLOCK)?);
    match file.metadata()?.is_file() {
        true => Ok(file),
        false => Err(io::Error::other("it is no longer a regular file")),
    }
}

/// Parses patterns, one per line. `!` excludes, `#` starts a comment. An absolute pattern matches only below
/// `path_in_job`.
fn parse_patterns(
    patterns: &[String],
    path_in_job: &Path,
    system: System,
) -> Result<Vec<Pattern>, HashError> {
    let mut all = Vec::new();
    let mut budget = PatternBudget::default();
    for line in patterns.iter().flat_map(|text| text.lines()).map(str::trim) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        budget.take(line).map_err(|source| HashError::PatternLimit { pattern: line.to_owned(), source })?;
        let (is_exclusion, glob) = line.strip_prefix('!').map_or((false, line), |rest| (true, rest.trim()));
        let glob = match Path::new(glob).strip_prefix(path_in_job).ok().and_then(Path::to_str) {
            Some("") => "**",
            Some(below) => below,
            None => glob,
        };
        let glob = glob.trim_start_matches("./").trim_end_matches('/');
        let start =
            PathBuf::from_iter(glob.split('/').take_while(|part| !part.contains(['*', '?', '[', '{'])));
        // A pattern that names a directory includes everything in it.
        for glob in [glob.to_owned(), format!("{glob}/**")] {
            let built = GlobBuilder::new(&glob)
                .literal_separator(true)
                .case_insensitive(system == System::Windows)
                .build();
            let glob = built
                .map_err(|source| HashError::InvalidPattern { pattern: line.to_owned(), source })?
                .compile_matcher();
            all.push(Pattern { glob, start: start.clone(), is_exclusion });
        }
    }
    Ok(all)
}
