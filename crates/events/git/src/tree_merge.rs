//! Merges the trees of two commits in a mirror, with any git from 2.34 on.
//!
//! Git 2.38 added `merge-tree --write-tree`. An older one runs `git merge` in a temporary repository instead. Both use
//! the strategy `ort`, so nodes with different versions get the same tree.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use tempfile::TempDir;

use super::git::Git;
use super::object_format::ObjectFormat;
use super::{Error, is_commit_id};

/// `git merge` wants an author, although it makes no commit here.
const CONFIG: &str =
    "[core]\nsparseCheckout = true\nsymlinks = false\n[user]\nname = Troupe\nemail = troupe\n";
/// The files of the temporary repository besides `HEAD` and `config`.
const FILES: [(&str, &str); 2] = [
    // Git then writes only the files that have conflicts.
    ("info/sparse-checkout", "!*\n"),
    // Overrides the commits' `.gitattributes`, which `merge-tree` does not read.
    ("info/attributes", "* !merge !diff !text !eol !crlf !filter !ident !working-tree-encoding\n"),
];

#[derive(Debug, PartialEq, Eq)]
pub(super) enum TreeMerge {
    /// The id of the tree, which is now in the mirror.
    Clean(String),
    /// The paths with conflicts.
    Conflicts(BTreeSet<String>),
}

/// `base` and `head` are ids of commits that have a common ancestor. `timeout` limits each git command.
pub(super) async fn merge_trees(
    mirror: &Path,
    base: &str,
    head: &str,
    timeout: Duration,
) -> Result<TreeMerge, Error> {
    let args = ["merge-tree", "--write-tree", "--name-only", "--no-messages", "-z", base, head];
    let (is_clean, output) = match Git::new(mirror, timeout).run_predicate(&args).await {
        Err(Error::Failed { stderr, .. }) if stderr.contains("usage: git merge-tree") => {
            return Box::pin(merge_in_temporary_repository(mirror, base, head, timeout)).await;
        }
        answer => answer?,
    };
    let output = String::from_utf8_lossy(&output);
    let mut parts = output.split_terminator('\0').map(str::to_owned);
    Ok(match parts.next().filter(|tree| is_clean && is_commit_id(tree)) {
        Some(tree) => TreeMerge::Clean(tree),
        None => TreeMerge::Conflicts(parts.collect()),
    })
}

async fn merge_in_temporary_repository(
    mirror: &Path,
    base: &str,
    head: &str,
    timeout: Duration,
) -> Result<TreeMerge, Error> {
    let owned_mirror = mirror.to_owned();
    let owned_base = base.to_owned();
    let created = tokio::task::spawn_blocking(move || create_repository(&owned_mirror, &owned_base)).await;
    let repository = created
        .unwrap_or_else(|error| Err(error.into()))
        .map_err(|source| Error::Io { action: "create a repository for a merge".to_owned(), source })?;
    let git = Git::new(repository.path(), timeout);
    git.run(&["read-tree", "-m", "-u", "HEAD"]).await?;
    let merge = ["merge", "--strategy=ort", "--no-ff", "--no-commit", "--quiet", head];
    let (is_clean, _) = git.run_predicate(&merge).await?;
    if is_clean {
        let tree = git.run(&["write-tree"]).await?;
        return Ok(TreeMerge::Clean(String::from_utf8_lossy(&tree).trim().to_owned()));
    }
    let unmerged = git.run(&["ls-files", "--unmerged", "-z"]).await?;
    let entries = String::from_utf8_lossy(&unmerged);
    let paths = entries.split('\0').filter_map(|entry| Some(entry.split_once('\t')?.1.to_owned()));
    Ok(TreeMerge::Conflicts(paths.collect()))
}

/// Creates a repository at the commit `base` that shares the mirror's objects. Blocking.
fn create_repository(mirror: &Path, base: &str) -> io::Result<TempDir> {
    // On the mirror's disk, because a file with conflicts can be large.
    let repository = tempfile::Builder::new().prefix("merge-").tempdir_in(mirror)?;
    let git_dir = repository.path().join(".git");
    fs::create_dir_all(git_dir.join("refs"))?;
    fs::create_dir(git_dir.join("info"))?;
    std::os::unix::fs::symlink("../../objects", git_dir.join("objects"))?;
    fs::write(git_dir.join("HEAD"), format!("{base}\n"))?;
    fs::write(git_dir.join("config"), ObjectFormat::from_id(base).config() + CONFIG)?;
    for (name, text) in FILES {
        fs::write(git_dir.join(name), text)?;
    }
    Ok(repository)
}

#[cfg(test)]
mod tests {
    use fixtures::{Result, git};

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(60);
    const START: &str =
        "mkdir dir; seq 1 20 >dir/a; seq 21 40 >dir/b; echo '* merge=union eol=crlf' >.gitattributes";

    /// Merges what two scripts make of `START`, in both ways. They must agree.
    async fn merge(format: &str, of_base: &str, of_head: &str) -> Result<TreeMerge> {
        let dir = tempfile::tempdir()?;
        let commit = |script: &str| -> Result<String> {
            assert!(
                std::process::Command::new("sh").args(["-ec", script]).current_dir(&dir).status()?.success()
            );
            git(dir.path(), &["add", "."])?;
            git(dir.path(), &["-c", "user.name=a", "-c", "user.email=a@b", "commit", "-qm", script])?;
            Ok(git(dir.path(), &["rev-parse", "HEAD"])?.trim().to_owned())
        };
        git(dir.path(), &["init", "-q", "--object-format", format])?;
        let start = commit(START)?;
        let base = commit(of_base)?;
        git(dir.path(), &["checkout", "-q", &start])?;
        let head = commit(of_head)?;
        let mirror = dir.path().join(".git");
        git(&mirror, &["config", "core.bare", "true"])?;

        let merged = merge_in_temporary_repository(&mirror, &base, &head, TIMEOUT).await?;
        if let TreeMerge::Clean(tree) = &merged {
            git(&mirror, &["ls-tree", "-r", tree])?;
        }
        assert!(
            fs::read_dir(&mirror)?
                .flatten()
                .all(|entry| !entry.file_name().to_string_lossy().starts_with("merge-"))
        );
        assert_eq!(merged, merge_trees(&mirror, &base, &head, TIMEOUT).await?, "{of_base} and {of_head}");
        Ok(merged)
    }

    #[tokio::test]
    async fn temporary_repository_gives_the_tree_of_merge_tree() -> Result {
        for (of_base, of_head) in [
            ("sed -i 2d dir/a", "sed -i 18d dir/a"),
            ("mv dir/a renamed", "sed -i 18d dir/a"),
            ("chmod +x dir/a; ln -s dir/a link", "rm dir/b; printf '\\0' >binary"),
        ] {
            for format in ["sha1", "sha256"] {
                let merged = merge(format, of_base, of_head).await?;
                assert!(matches!(merged, TreeMerge::Clean(_)), "{of_base} and {of_head}");
            }
        }
        Ok(())
    }

    #[tokio::test]
    async fn temporary_repository_finds_the_conflicts_of_merge_tree() -> Result {
        for (of_base, of_head, path) in [
            // The driver `union` would merge these.
            ("echo one >>dir/a", "echo two >>dir/a", "dir/a"),
            ("rm dir/b", "echo more >>dir/b", "dir/b"),
            ("mv dir moved", "echo new >dir/c", "moved/c"),
        ] {
            assert_eq!(
                merge("sha1", of_base, of_head).await?,
                TreeMerge::Conflicts([path.to_owned()].into())
            );
        }
        Ok(())
    }
}
