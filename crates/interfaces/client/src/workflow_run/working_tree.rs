//! Commits the current working tree for a local run or a trial, including uncommitted changes and untracked files that
//! are not ignored.
//!
//! New objects go into a separate bare repository, which borrows the checkout's objects. The checkout's
//! index, refs, stash and objects do not change.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use super::checkout::{Checkout, Error};
use crate::git::Git;

/// Placeholder author and committer for the working tree's commit, which never enters the user's history.
const COMMIT_IDENTITY: [(&str, &str); 4] = [
    ("GIT_AUTHOR_NAME", "troupe workflow run"),
    ("GIT_AUTHOR_EMAIL", "troupe@localhost"),
    ("GIT_COMMITTER_NAME", "troupe workflow run"),
    ("GIT_COMMITTER_EMAIL", "troupe@localhost"),
];

#[derive(Debug, Clone)]
pub struct CommittedTree {
    pub dir: PathBuf,
    /// The checkout's `HEAD` if the working tree is clean and the clone is not shallow, otherwise a new
    /// commit.
    pub commit: String,
}

/// Contents to commit in place of a file in the working tree. `--job` uses this for the reduced workflow.
#[derive(Debug, Clone)]
pub struct Replacement {
    pub path: String,
    pub text: Vec<u8>,
}

/// Creates the repository in `dir`, which must not exist yet. Copies the checkout's branches, tags
/// and remote-tracking branches of `origin`. Points `git_ref` and the checked-out branch at the new
/// commit.
pub async fn commit(
    checkout: &Checkout,
    dir: &Path,
    git_ref: &str,
    replacement: Option<Replacement>,
) -> Result<CommittedTree, Error> {
    let own = checkout.git();
    // Omit the history of a shallow clone. Its older objects are missing, so fetching it would fail.
    let shallow = own.run(&["rev-parse", "--is-shallow-repository"]).await? == "true";
    let (git, tree) = write_tree(checkout, dir, replacement).await?;
    let commit = match checkout.head.as_deref().filter(|_| !shallow) {
        Some(head) if git.run(&["rev-parse", "HEAD^{tree}"]).await? == tree => head.to_owned(),
        parent => create_commit(&git, checkout, &tree, parent).await?,
    };

    let own_refs = [git_ref, &checkout.git_ref];
    let known = if shallow { String::new() } else { list_refs(&own).await? };
    let refs = merge_refs(&known, &own_refs, &commit);
    let mut packed = String::new();
    for (name, id) in refs {
        // Writing to a string cannot fail.
        let _ = writeln!(packed, "{id} {name}");
    }
    write(&dir.join("packed-refs"), packed.as_bytes())?;
    write(&dir.join("HEAD"), format!("ref: {}\n", checkout.default).as_bytes())?;
    Ok(CommittedTree { dir: dir.to_owned(), commit })
}

/// Commits the working tree on top of `base`, in `dir`, which must be empty. Returns the commit, and a thin pack of
/// what `base` lacks.
pub async fn pack(
    checkout: &Checkout,
    dir: &Path,
    base: &str,
    replacement: Option<Replacement>,
) -> Result<(String, Vec<u8>), Error> {
    let (git, tree) = write_tree(checkout, dir, replacement).await?;
    let commit = create_commit(&git, checkout, &tree, Some(base)).await?;
    let revisions = dir.join("revisions");
    write(&revisions, format!("{commit}\n^{base}\n").as_bytes())?;
    let revisions = std::fs::File::open(&revisions).map_err(io_error(&revisions))?;
    let pack =
        git.pipe(&["pack-objects", "--quiet", "--revs", "--thin", "--stdout"], revisions.into()).await?;
    Ok((commit, pack))
}

/// Creates a repository in `dir`, and writes the working tree into it. Returns the tree, and a git that sees it.
async fn write_tree(
    checkout: &Checkout,
    dir: &Path,
    replacement: Option<Replacement>,
) -> Result<(Git, String), Error> {
    let own = checkout.git();
    let path = |what: &'static str| {
        let own = own.clone();
        async move { own.run(&["rev-parse", "--path-format=absolute", "--git-path", what]).await }
    };
    let objects = path("objects").await?;
    let index = path("index").await?;
    let format = own.run(&["rev-parse", "--show-object-format"]).await?;
    std::fs::create_dir_all(dir).map_err(io_error(dir))?;
    let format = format!("--object-format={format}");
    Git::in_dir(dir).run(&["init", "--quiet", "--bare", "--template=", &format, "."]).await?;
    let alternates = dir.join("objects/info/alternates");
    write(&alternates, format!("{objects}\n").as_bytes())?;

    let temporary = dir.join("index");
    match copy_index(Path::new(&index), &temporary) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        copied => copied.map_err(io_error(Path::new(&index)))?,
    }
    let git = own
        .clone()
        .with_env("GIT_INDEX_FILE", &temporary)
        .with_env("GIT_OBJECT_DIRECTORY", dir.join("objects"))
        .with_env("GIT_ALTERNATE_OBJECT_DIRECTORIES", quote_path(&objects));
    git.run(&["add", "--all", "--", "."]).await?;
    // Add the workflow even if it is ignored: the user asked for it.
    git.run(&["add", "--force", "--", &checkout.workflow]).await?;
    if let Some(Replacement { path, text }) = replacement {
        let file = dir.join("instead");
        write(&file, &text)?;
        let file = file.display().to_string();
        let blob = git.run(&["hash-object", "-w", "--no-filters", "--", &file]).await?;
        let entry = format!("100644,{blob},{path}");
        git.run(&["update-index", "--cacheinfo", &entry]).await?;
    }
    refuse_edited_submodules(&git).await?;
    let tree = git.run(&["write-tree"]).await?;
    Ok((git, tree))
}

/// A tree holds only the commit of a submodule, so the jobs would test its old code.
async fn refuse_edited_submodules(git: &Git) -> Result<(), Error> {
    let raw = git.run(&["diff-files", "--raw", "--ignore-submodules=untracked"]).await?;
    let edited = raw.lines().find_map(|line| line.strip_prefix(":160000 ")?.split_once('\t'));
    edited.map_or(Ok(()), |(_, path)| Err(Error::EditedSubmodule { path: path.to_owned() }))
}

/// Keeps the index's time. Git needs it to notice a file that changed within the second in which it was written.
fn copy_index(from: &Path, to: &Path) -> std::io::Result<()> {
    let modified = std::fs::metadata(from)?.modified()?;
    std::fs::copy(from, to)?;
    // Windows changes the time only of a file that is open for writing.
    std::fs::File::options().read(true).write(cfg!(windows)).open(to)?.set_modified(modified)
}

async fn create_commit(
    git: &Git,
    checkout: &Checkout,
    tree: &str,
    parent: Option<&str>,
) -> Result<String, Error> {
    let message = checkout.message().await?;
    let mut args = vec!["commit-tree", tree, "-m", &message];
    args.extend(parent.into_iter().flat_map(|parent| ["-p", parent]));
    let git = COMMIT_IDENTITY.into_iter().fold(git.clone(), |git, (name, value)| git.with_env(name, value));
    Ok(git.run(&args).await?)
}

/// Lists the local branches, tags and remote-tracking branches of `origin`, one `OBJECT REF` per line.
async fn list_refs(own: &Git) -> Result<String, Error> {
    let format = "--format=%(objectname) %(refname)";
    Ok(own.run(&["for-each-ref", format, "refs/heads", "refs/tags", "refs/remotes/origin"]).await?)
}

/// Builds the new repository's refs. In order of precedence: the refs in `own`, pointed at `commit`; the checkout's
/// branches and tags; and branches that exist only on `origin`. Skips a ref that conflicts with an earlier
/// one, because git cannot fetch from a repository that has both.
#[doc(hidden)]
pub fn merge_refs(known: &str, own: &[&str], commit: &str) -> BTreeMap<String, String> {
    let mut refs = BTreeMap::new();
    let mut add = |name: &str, id: &str| {
        if !refs.keys().any(|other: &String| refs_conflict(other, name)) {
            refs.entry(name.to_owned()).or_insert_with(|| id.to_owned());
        }
    };
    for name in own {
        add(name, commit);
    }
    let mut remote_only = Vec::new();
    for (id, name) in known.lines().filter_map(|line| line.split_once(' ')) {
        match name.strip_prefix("refs/remotes/origin/") {
            Some("HEAD") => {}
            Some(branch) => remote_only.push((format!("refs/heads/{branch}"), id)),
            None => add(name, id),
        }
    }
    for (name, id) in remote_only {
        add(&name, id);
    }
    refs
}

/// True if both refs cannot exist at once, such as `a` and `a/b`.
fn refs_conflict(one: &str, other: &str) -> bool {
    let within = |long: &str, short: &str| long.strip_prefix(short).is_some_and(|rest| rest.starts_with('/'));
    within(one, other) || within(other, one)
}

/// Quotes a path for `GIT_ALTERNATE_OBJECT_DIRECTORIES`, where an unquoted colon separates entries.
#[doc(hidden)]
pub fn quote_path(path: &str) -> String {
    let mut quoted = String::from('"');
    for c in path.chars() {
        match c {
            '"' | '\\' => quoted.extend(['\\', c]),
            '\n' => quoted.push_str("\\n"),
            c => quoted.push(c),
        }
    }
    quoted.push('"');
    quoted
}

fn io_error(path: &Path) -> impl FnOnce(std::io::Error) -> Error + use<> {
    let path = path.to_owned();
    move |source| Error::Io { path, source }
}

fn write(path: &Path, bytes: &[u8]) -> Result<(), Error> {
    std::fs::write(path, bytes).map_err(io_error(path))
}
