//! Keeps the objects, remote branches, tags and settings of a repository when a job checks out into it again.
//!
//! The job controls that repository, so git never runs there. Its files are read as data, and the new `.git` is laid
//! over the old one.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::CString;
use std::fmt::Write as _;
use std::fs;
use std::io::{self, Read};
use std::os::fd::{AsFd, BorrowedFd};
use std::path::Path;

use rustix::fs::OFlags;

use super::git::Git;
use super::{Checkout, Error, is_commit_id};

const MAX_FILE_BYTES: u64 = 64 << 20;
/// A longer command line could pass the system's limit.
const COMMITS_PER_COMMAND: usize = 1000;
/// What a new checkout replaces or must not find, below `.git`.
const OUTDATED: [&str; 14] = [
    "refs/heads",
    "logs/refs/heads",
    "index.lock",
    "shallow",
    "shallow.lock",
    "packed-refs",
    "MERGE_HEAD",
    "MERGE_MSG",
    "MERGE_MODE",
    "MERGE_RR",
    "AUTO_MERGE",
    "SQUASH_MSG",
    "CHERRY_PICK_HEAD",
    "REVERT_HEAD",
];

pub(super) struct EarlierRepository {
    /// The settings that stay, as keys and values.
    settings: Vec<(String, String)>,
    packed_refs: String,
    shallow: String,
    /// The `packed-refs` of the new repository alone.
    new_refs: String,
}

impl EarlierRepository {
    /// Returns None unless the checkout's folder has a repository with the same origin.
    pub(super) async fn find(wanted: &Checkout) -> Result<Option<Self>, Error> {
        let workspace = wanted.workspace.clone();
        let git = Path::new(".").join(&wanted.path).join(".git");
        let files = tokio::task::spawn_blocking(move || {
            let git = safe_fs::open_beneath(workspace.open().ok()?.as_fd(), &git, OFlags::DIRECTORY).ok()?;
            let [config, packed_refs, shallow] =
                ["config", "packed-refs", "shallow"].map(|name| read(git.as_fd(), name));
            Some((config.ok()?, packed_refs.ok()?, shallow.ok()?))
        });
        let Ok(Some((config, packed_refs, shallow))) = files.await else { return Ok(None) };

        let copy = wanted.staging.join("earlier-config");
        tokio::fs::write(&copy, config).await.map_err(failed)?;
        // Like the published action, start anew if the repository is damaged.
        let Ok(mut settings) = list_settings(wanted, &copy).await else { return Ok(None) };

        let is_same = settings.iter().any(|(key, url)| key == "remote.origin.url" && *url == wanted.origin);
        settings.retain(|(key, _)| !belongs_to_checkout(key));
        Ok(is_same.then_some(Self { settings, packed_refs, shallow, new_refs: String::new() }))
    }

    /// Adds the refs and the ends of the history to the new repository, which must have only its own objects.
    pub(super) async fn add_history(&mut self, wanted: &Checkout, tree: &Path) -> Result<(), Error> {
        let git = tree.join(".git");
        let own = async |name| tokio::fs::read_to_string(git.join(name)).await.unwrap_or_default();

        // The new repository knows better where the history of its commits ends.
        let mut ends = BTreeSet::from_iter(self.shallow.lines().filter(|id| is_commit_id(id)));
        for some in Vec::from_iter(ends.clone()).chunks(COMMITS_PER_COMMAND) {
            let args = [&["rev-list", "--no-walk", "--ignore-missing"], some].concat();
            let known = Git::new(tree, wanted.timeout).run(&args).await?;
            String::from_utf8_lossy(&known).lines().for_each(|id| _ = ends.remove(id));
        }

        let shallow = own("shallow").await + &String::from_iter(ends.iter().flat_map(|id| [id, "\n"]));
        self.new_refs = own("packed-refs").await;
        let refs = merge_refs(&self.packed_refs, &self.new_refs);
        for (name, text) in
            [("shallow", shallow), ("packed-refs", refs)].into_iter().filter(|(_, text)| !text.is_empty())
        {
            tokio::fs::write(git.join(name), text).await.map_err(failed)?;
        }
        Ok(())
    }

    /// Adds the settings to the new repository. The node must run no git there afterwards.
    pub(super) async fn add_settings(&self, wanted: &Checkout, tree: &Path) -> Result<(), Error> {
        let config = tree.join(".git/config");
        let mut new = list_settings(wanted, &config).await?;
        new.retain(|(key, _)| self.settings.iter().all(|(kept, _)| kept != key));

        let text = String::from_iter(
            self.settings.iter().chain(&new).map(|(key, value)| format_setting(key, value)),
        );
        tokio::fs::write(config, text).await.map_err(failed)
    }

    /// Removes from the repository in `target` what would hide or outlast a part of the new one. Blocking.
    pub(super) fn remove_outdated(&self, target: BorrowedFd<'_>) -> io::Result<()> {
        // A ref's own file counts for more than its line in `packed-refs`.
        for path in OUTDATED.into_iter().chain(refs_in(&self.new_refs).map(|(name, _)| name)) {
            let (parent, name) = path.rsplit_once('/').unwrap_or(("", path));
            if let Ok(parent) =
                safe_fs::open_beneath(target, &Path::new(".git").join(parent), OFlags::DIRECTORY)
            {
                safe_fs::remove_at(parent.as_fd(), &CString::new(name)?)?;
            }
        }
        Ok(())
    }
}

/// Returns an empty text for a missing file.
fn read(git: BorrowedFd<'_>, name: &str) -> io::Result<String> {
    let file = match safe_fs::open_beneath(git, Path::new(name), OFlags::RDONLY | OFlags::NONBLOCK) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(String::new()),
        opened => fs::File::from(opened?),
    };
    if file.metadata()?.len() > MAX_FILE_BYTES {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    io::read_to_string(file.take(MAX_FILE_BYTES))
}

async fn list_settings(wanted: &Checkout, file: &Path) -> Result<Vec<(String, String)>, Error> {
    let args = ["config", "--file", &file.to_string_lossy(), "--no-includes", "-z", "--list"];
    let listed = Git::new(&wanted.mirror, wanted.timeout).run(&args).await?;

    // A key without a value is true.
    let setting = |entry: &str| {
        let (key, value) = entry.split_once('\n').unwrap_or((entry, "true"));
        (key.to_owned(), value.to_owned())
    };
    Ok(String::from_utf8_lossy(&listed).split_terminator('\0').map(setting).collect())
}

/// Returns whether each checkout sets a key anew: for its branch, its credentials, or the files that it leaves out.
fn belongs_to_checkout(key: &str) -> bool {
    let starts = [
        "branch.",
        "submodule.",
        "extensions.",
        "core.sparsecheckout",
        "core.sshcommand",
        "core.repositoryformat",
    ];
    starts.iter().any(|start| key.starts_with(start))
        || key == "includeif.gitdir:**.path"
        || key.starts_with("http.") && key.ends_with(".extraheader")
}

fn format_setting(key: &str, value: &str) -> String {
    let quote =
        |text: &str| format!("\"{}\"", text.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n"));
    let (section, name) = key.rsplit_once('.').unwrap_or(("", key));
    let heading = section
        .split_once('.')
        .map_or(section.to_owned(), |(section, part)| format!("{section} {}", quote(part)));
    format!("[{heading}]\n\t{name} = {}\n", quote(value))
}

/// Lists the names and objects in a `packed-refs` file.
fn refs_in(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let lines = text.lines().filter_map(|line| line.split_once(' '));
    lines.filter(|(object, _)| is_commit_id(object)).map(|(object, name)| (name, object))
}

/// Leaves out the earlier local branches.
fn merge_refs(earlier: &str, new: &str) -> String {
    let kept = refs_in(earlier).filter(|(name, _)| !name.starts_with("refs/heads/"));
    let mut text = String::new();
    for (name, object) in BTreeMap::from_iter(kept.chain(refs_in(new))) {
        _ = writeln!(text, "{object} {name}");
    }
    text
}

fn failed(source: io::Error) -> Error {
    Error::Io { action: "keep the earlier repository".to_owned(), source }
}
