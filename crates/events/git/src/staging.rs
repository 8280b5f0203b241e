//! Checks out a commit in a staging directory that no container can see, borrowing the objects from a mirror.

use std::collections::{HashMap, HashSet};
use std::path::Path;
use std::time::Duration;

use super::git::Git;
use super::layout::ALTERNATES;
use super::object_format::ObjectFormat;
use super::{Error, check_ref};

/// Batch sizes for `git rev-list`: commits passed to one call, and commits that it may list. Large batches
/// keep the number of calls low for a long history.
const MAX_COMMITS_QUERIED: usize = 1000;
const MAX_COMMITS_LISTED: usize = 10_000;
/// A pack lasts for few jobs, so time counts for more than size. Git still reuses the mirror's deltas.
pub(super) const PACK_SETTINGS: [&str; 6] =
    ["-c", "pack.window=0", "-c", "pack.compression=1", "-c", "core.fsync=none"];
/// Git writes on all processors. It does not take a spare's files for changed because they were moved or have a new owner.
const CHECKOUT_SETTINGS: [&str; 6] =
    ["-c", "checkout.workers=0", "-c", "core.checkStat=minimal", "-c", "core.trustctime=false"];

#[derive(Debug, Clone, Copy)]
pub(super) struct Commit<'a> {
    /// A mirror that has the commit.
    pub(super) mirror: &'a Path,
    /// URL of `origin`, without credentials.
    pub(super) origin: &'a str,
    /// The full ref to check out. For a branch, a local branch of that name is created. May be empty.
    pub(super) git_ref: &'a str,
    pub(super) id: &'a str,
    /// How many commits of history to include. 0 means the full history with all branches and tags.
    pub(super) depth: u32,
    /// Whether to include all tags. Otherwise only the pushed tag is included, if a tag was pushed.
    pub(super) tags: bool,
    /// If set, only the matching files are checked out.
    pub(super) sparse: Option<&'a Sparse>,
    /// Timeout for each git command.
    pub(super) timeout: Duration,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Sparse {
    /// The directories or `.gitignore`-style patterns to check out. They must not begin with `-`.
    pub patterns: Vec<String>,
    /// Whether `patterns` lists directories (git's cone mode).
    pub cone: bool,
}

/// Creates a repository in the empty directory `tree` and checks out the commit. The repository borrows the
/// mirror's objects; call [`copy_objects`] before a job uses it.
pub(super) async fn build(wanted: &Commit<'_>, tree: &Path) -> Result<(), Error> {
    check_ref(wanted.id)?;
    let git = Git::new(tree, wanted.timeout);
    git.run(&["init", "--quiet", "--object-format", ObjectFormat::from_id(wanted.id).name(), "."]).await?;
    borrow_objects(tree, &wanted.mirror.join("objects").display().to_string()).await?;
    git.run(&["remote", "add", "--", "origin", wanted.origin]).await?;
    // As in the published action, no later `git fetch` or `git commit` starts to repack in the background.
    append_config(tree, "[gc]\n\tauto = 0\n").await?;

    let branch = wanted.git_ref.strip_prefix("refs/heads/");
    let refs = build_packed_refs(wanted, branch.unwrap_or_default()).await?;
    if !refs.is_empty() {
        tokio::fs::write(tree.join(".git/packed-refs"), refs).await.map_err(staging_error)?;
    }
    if wanted.depth > 0 {
        let boundary = shallow_boundary(&git, fetched_commits(&git, wanted).await?, wanted.depth).await?;
        if !boundary.is_empty() {
            tokio::fs::write(tree.join(".git/shallow"), boundary).await.map_err(staging_error)?;
        }
    }
    if let Some(Sparse { patterns, cone }) = wanted.sparse {
        let cone = if *cone { "--cone" } else { "--no-cone" };
        let mut args = vec!["sparse-checkout", "set", cone];
        args.extend(patterns.iter().map(String::as_str));
        git.run(&args).await?;
    }

    if let Some(request) = wanted.git_ref.strip_prefix("refs/pull/") {
        check_ref(request)?;
        git.run(&["update-ref", &format!("refs/remotes/pull/{request}"), wanted.id]).await?;
    }
    // The published action fetches the commit by its id.
    let fetched = format!("{0}\t\t'{0}' of {1}\n", wanted.id, wanted.origin);
    tokio::fs::write(tree.join(".git/FETCH_HEAD"), fetched).await.map_err(staging_error)?;

    let checkout = [&CHECKOUT_SETTINGS[..], &["checkout", "--quiet", "--force"]].concat();
    if let Some(branch) = branch {
        check_ref(branch)?;
        let upstream = format!("refs/remotes/origin/{branch}");
        git.run(&["update-ref", &upstream, wanted.id]).await?;
        git.run(&[&checkout[..], &["--track", "-B", branch, &upstream, "--"]].concat()).await?;
    } else {
        git.run(&[&checkout[..], &["--detach", wanted.id, "--"]].concat()).await?;
    }
    Ok(())
}

pub(super) async fn append_config(tree: &Path, text: &str) -> Result<(), Error> {
    let config = tree.join(".git/config");
    let known = tokio::fs::read(&config).await.map_err(staging_error)?;
    tokio::fs::write(config, [&known[..], text.as_bytes()].concat()).await.map_err(staging_error)
}

/// Lets git also read `objects`.
async fn borrow_objects(tree: &Path, objects: &str) -> Result<(), Error> {
    tokio::fs::write(tree.join(ALTERNATES), format!("{objects}\n")).await.map_err(staging_error)
}

/// Copies the objects that the repository needs into it, so that it no longer depends on the mirror. Hard links would
/// let a job change the mirror's files, and read commits that it has not asked for.
pub(super) async fn copy_objects(tree: &Path, timeout: Duration) -> Result<(), Error> {
    Git::new(tree, timeout)
        .run(&[&PACK_SETTINGS[..], &["repack", "-a", "-d", "-n", "--quiet"]].concat())
        .await?;
    stop_borrowing(tree).await
}

pub(super) async fn stop_borrowing(tree: &Path) -> Result<(), Error> {
    tokio::fs::remove_file(tree.join(ALTERNATES)).await.map_err(staging_error)
}

pub(super) fn staging_error(source: std::io::Error) -> Error {
    Error::Io { action: "write into the staging directory".to_owned(), source }
}

/// Builds the checkout's `packed-refs` content from the mirror's branches and tags. Leaves out branches whose
/// names conflict with `branch`.
async fn build_packed_refs(wanted: &Commit<'_>, branch: &str) -> Result<String, Error> {
    let own = Some(wanted.git_ref).filter(|name| name.starts_with("refs/tags/"));
    let listed = match (wanted.depth, wanted.tags, own) {
        (0, _, _) => vec!["refs/heads/", "refs/tags/"],
        (_, true, _) => vec!["refs/tags/"],
        (_, false, Some(own)) => vec![own],
        (_, false, None) => return Ok(String::new()),
    };
    let format = "--format=%(objectname) %(if)%(*objectname)%(then)%(*objectname)%(else)%(objectname)%(end) %(refname)";
    let args: Vec<_> = ["for-each-ref", format].into_iter().chain(listed).collect();
    let listed = Git::new(wanted.mirror, wanted.timeout).run(&args).await?;
    let mut refs = String::new();
    for line in String::from_utf8_lossy(&listed).lines() {
        let mut fields = line.splitn(3, ' ');
        let (Some(object), Some(commit), Some(name)) = (fields.next(), fields.next(), fields.next()) else {
            continue;
        };
        // Point the pushed tag at the commit being built, even if the tag has moved since the push.
        let object = if Some(name) == own && commit != wanted.id { wanted.id } else { object };
        match name.strip_prefix("refs/heads/") {
            Some(head) if names_conflict(head, branch) => {}
            Some(head) => refs += &format!("{object} refs/remotes/origin/{head}\n"),
            None => refs += &format!("{object} {name}\n"),
        }
    }
    Ok(refs)
}

/// Whether two branch names conflict: git cannot have both `a` and `a/b`.
fn names_conflict(one: &str, other: &str) -> bool {
    let within = |long: &str, short: &str| long.strip_prefix(short).is_some_and(|rest| rest.starts_with('/'));
    within(one, other) || within(other, one)
}

/// Returns the commits from which the depth counts. As in `git fetch`, each tag has a history of that depth.
async fn fetched_commits(git: &Git<'_>, wanted: &Commit<'_>) -> Result<Vec<String>, Error> {
    if !wanted.tags {
        return Ok(vec![wanted.id.to_owned()]);
    }
    let listed = git.run(&["rev-list", "--no-walk", "--tags", wanted.id, "--"]).await?;
    Ok(String::from_utf8_lossy(&listed).lines().map(str::to_owned).collect())
}

/// Builds the content of `.git/shallow`: the commits that are `depth - 1` steps from the nearest of `tips`.
/// Git hides their parents. The result is empty if the history is shorter than that.
async fn shallow_boundary(git: &Git<'_>, tips: Vec<String>, depth: u32) -> Result<String, Error> {
    let mut parents = HashMap::<String, Vec<String>>::new();
    let mut seen: HashSet<String> = tips.iter().cloned().collect();
    let mut level = tips;
    for _ in 1..depth {
        loop {
            let unknown = level.iter().filter(|commit| !parents.contains_key(*commit));
            let unknown: Vec<_> = unknown.take(MAX_COMMITS_QUERIED).cloned().collect();
            if unknown.is_empty() {
                break;
            }
            // `rev-list` also lists the ancestors of these commits, which saves calls for the next levels.
            let mut args = vec![
                "rev-list".to_owned(),
                "--parents".to_owned(),
                format!("--max-count={MAX_COMMITS_LISTED}"),
            ];
            args.extend(unknown);
            let listed = git.run(&args).await?;
            for line in String::from_utf8_lossy(&listed).lines() {
                let mut ids = line.split(' ').map(str::to_owned);
                parents.extend(ids.next().map(|id| (id, ids.collect())));
            }
        }
        let of_level = level.iter().filter_map(|commit| parents.get(commit)).flatten();
        level = of_level.filter(|parent| seen.insert((*parent).clone())).cloned().collect();
        if level.is_empty() {
            return Ok(String::new());
        }
    }
    level.sort();
    Ok(level.join("\n") + "\n")
}
