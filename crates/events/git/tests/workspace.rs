//! Tests the repository that a checkout leaves in the workspace.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use domain::RepoId;
use fixtures::{GitServer, Result, git};
use git::{Checkout, Error, Mirrors, Sparse, checkout};

use crate::mirrors::{mirrors, source};

fn wanted(mirrors: &Mirrors, root: &Path, commit: &str, path: &str, depth: u32) -> Checkout {
    Checkout {
        mirror: mirrors.dir(RepoId(7)),
        config: String::new(),
        origin: "git://127.0.0.1/demo".to_owned(),
        staging: root.join("staging"),
        workspace: safe_fs::Folder::new(root.join("workspace")),
        path: path.to_owned(),
        git_ref: "refs/heads/main".to_owned(),
        commit: commit.to_owned(),
        depth,
        tags: false,
        sparse: None,
        submodules: None,
        large_files: None,
        owner: None,
        timeout: Duration::from_secs(60),
        writing: None,
        over: None,
        spare: None,
        passage: None,
    }
}

#[tokio::test]
async fn checkout_is_a_usable_clone_of_the_requested_depth() -> Result {
    let server = GitServer::start("on: push\n")?;
    server.commit("file", "one")?;
    let second = server.commit("file", "two")?;
    let dir = tempfile::tempdir()?;
    let mirrors = mirrors(dir.path());
    mirrors.ensure_commit(&source(&server, "refs/heads/main", &second)?).await?;
    let workspace = dir.path().join("workspace");
    fs::create_dir(&workspace)?;
    for (depth, commits) in [(1, "1"), (2, "2"), (0, "3"), (9, "3")] {
        fs::write(workspace.join("left-over"), "x")?;
        checkout(wanted(&mirrors, dir.path(), &second, "", depth)).await?;
        assert_eq!(fs::read_to_string(workspace.join("file"))?, "two");
        assert!(!workspace.join("left-over").exists());
        assert_eq!(git(&workspace, &["rev-list", "--count", "HEAD"])?.trim(), commits, "depth {depth}");
        assert_eq!(git(&workspace, &["status", "--porcelain", "--branch"])?.trim(), "## main...origin/main");
    }
    checkout(wanted(&mirrors, dir.path(), &second, "sub/dir", 1)).await?;
    assert_eq!(fs::read_to_string(workspace.join("sub/dir/file"))?, "two");
    let error = checkout(wanted(&mirrors, dir.path(), &second, "../out", 1)).await.unwrap_err();
    assert!(matches!(error, Error::BadPath { .. }), "{error}");
    Ok(())
}

#[tokio::test]
async fn checkout_of_merged_history_has_the_commits_of_a_shallow_clone() -> Result {
    let server = GitServer::start("on: push\n")?;
    let repo = server.repo();
    for file in ["pp", "p"] {
        server.commit(file, file)?;
    }
    // Merge one branch that is longer than the main branch since their common commit, and one that is shorter
    // and contains the other.
    let by = ["-c", "user.name=t", "-c", "user.email=t@example.com"];
    let merge =
        |branch: &str| git(&repo, &[&by[..], &["merge", "-q", "--no-ff", "-m", "m", branch]].concat());
    git(&repo, &["checkout", "-q", "-b", "feature"])?;
    for file in ["a", "b"] {
        server.commit(file, file)?;
    }
    git(&repo, &["checkout", "-q", "main"])?;
    merge("feature")?;
    git(&repo, &["checkout", "-q", "-b", "other", "HEAD~1"])?;
    server.commit("c", "c")?;
    merge("feature")?;
    git(&repo, &["checkout", "-q", "main"])?;
    merge("other")?;
    let last = git(&repo, &["rev-parse", "HEAD"])?.trim().to_owned();
    let dir = tempfile::tempdir()?;
    let mirrors = mirrors(dir.path());
    mirrors.ensure_commit(&source(&server, "refs/heads/main", &last)?).await?;
    fs::create_dir(dir.path().join("workspace"))?;
    let seen = |at: &Path| -> Result<Vec<String>> {
        let mut seen: Vec<_> = git(at, &["rev-list", "HEAD"])?.lines().map(str::to_owned).collect();
        seen.sort();
        Ok(seen)
    };
    for depth in 1..10 {
        let clone = dir.path().join(format!("clone-{depth}"));
        let from = format!("file://{}", repo.display());
        let to = clone.display().to_string();
        git(dir.path(), &["clone", "-q", "--depth", &depth.to_string(), "--branch", "main", &from, &to])?;
        checkout(wanted(&mirrors, dir.path(), &last, "", depth)).await?;
        assert_eq!(seen(&dir.path().join("workspace"))?, seen(&clone)?, "depth {depth}");
    }
    Ok(())
}

#[tokio::test]
async fn checkout_has_only_its_own_commits() -> Result {
    let server = GitServer::start("on: push\n")?;
    let dir = tempfile::tempdir()?;
    let mirrors = mirrors(dir.path());
    let root = dir.path();
    let commit = server.head()?;
    git(&server.repo(), &["checkout", "-q", "-b", "private"])?;
    let private = server.commit("secret", "of others")?;
    mirrors.ensure_commit(&source(&server, "refs/heads/private", &private)?).await?;
    git(&server.repo(), &["branch", "-q", "-M", "private", "moved"])?;
    fs::create_dir(root.join("workspace"))?;
    let sees = |id: &str| git(&root.join("workspace"), &["cat-file", "-e", id]).is_ok();
    checkout(wanted(&mirrors, root, &commit, "", 1)).await?;
    assert!(sees(&commit) && !sees(&private));
    assert_eq!(git(&root.join("workspace"), &["status", "--porcelain"])?, "");
    assert!(mirrors.is_on_branch_or_tag(&source(&server, "refs/heads/main", "")?, &commit).await?);
    git(&server.repo(), &["update-ref", "refs/strange/1", &private])?;
    git(&server.repo(), &["branch", "-q", "-D", "moved"]).or_else(|_| {
        git(&server.repo(), &["checkout", "-q", "main"])?;
        git(&server.repo(), &["branch", "-q", "-D", "moved"])
    })?;
    let later = server.commit("more", "")?;
    mirrors.ensure_commit(&source(&server, "refs/heads/main", &later)?).await?;
    let main = source(&server, "refs/heads/main", "")?;
    assert!(!mirrors.is_on_branch_or_tag(&main, &private).await?, "the commit is on no branch any more");
    assert!(
        mirrors.history_contains(RepoId(7), &later, &commit).await
            && !mirrors.history_contains(RepoId(7), &commit, &later).await
    );
    Ok(())
}

#[tokio::test]
async fn checkout_shares_no_file_with_the_mirror_and_is_whole_without_it() -> Result {
    let server = GitServer::start("on: push\n")?;
    git(&server.repo(), &["tag", "-am", "first", "v1"])?;
    let commit = server.commit("left-out/file", "text")?;
    let sparse = Sparse { patterns: vec!["kept".to_owned()], cone: true };
    for (depth, tags, sparse) in [(1, false, None), (0, false, None), (1, true, Some(sparse))] {
        let dir = tempfile::tempdir()?;
        let mirrors = mirrors(dir.path());
        let workspace = dir.path().join("workspace");
        fs::create_dir(&workspace)?;
        mirrors.ensure_commit(&source(&server, "refs/heads/main", &commit)?).await?;
        checkout(Checkout { tags, sparse, ..wanted(&mirrors, dir.path(), &commit, "", depth) }).await?;
        let linked = Command::new("find").arg(&workspace).args(["-type", "f", "-links", "+1"]).output()?;
        assert!(linked.status.success() && linked.stdout.is_empty(), "{linked:?}");
        fs::remove_dir_all(mirrors.dir(RepoId(7)))?;
        git(&workspace, &["fsck", "--full"])?;
        assert_eq!(git(&workspace, &["show", "HEAD:left-out/file"])?, "text");
    }
    Ok(())
}

/// Describes everything about a checkout except its times.
fn describe(workspace: &Path) -> Result<String> {
    // Unlike `status`, this trusts the index and does not refresh it.
    git(workspace, &["diff-index", "--quiet", "HEAD"])?;
    let script = "find . -name index -o -name logs -prune -o -printf '%p %y %m %l\\n' | sort; git status -sb; \
                  find . -name .git -prune -o -type f -print | sort | xargs cat .git/config .git/HEAD";
    Ok(String::from_utf8(Command::new("sh").args(["-c", script]).current_dir(workspace).output()?.stdout)?)
}

#[tokio::test]
async fn checkout_from_a_spare_equals_a_fresh_one() -> Result {
    use std::os::unix::fs::MetadataExt;
    let server = GitServer::start("on: push\n")?;
    let dir = tempfile::tempdir()?;
    let mirrors = mirrors(dir.path());
    for path in ["deep/er/kept", "deep/changed", "gone/file", "becomes-directory"] {
        server.commit(path, "old\n")?;
    }
    let old = server.head()?;
    git(&server.repo(), &["rm", "-rq", "gone", "becomes-directory"])?;
    std::os::unix::fs::symlink("nowhere", server.repo().join("link"))?;
    server.commit("becomes-directory/file", "new\n")?;
    let new = server.commit("deep/changed", "new\n")?;
    let other_line_ends = server.commit("deep/.gitattributes", "* text eol=crlf\n")?;
    for (commit, uses_spare) in [(new, true), (other_line_ends, false)] {
        mirrors.ensure_commit(&source(&server, "refs/heads/main", &commit)?).await?;
        let spare = git::Spare { directory: tempfile::tempdir_in(dir.path())?.keep(), commit: old.clone() };
        mirrors.prepare_spare(RepoId(7), &spare).await?;
        let before = spare.directory.join("deep/er/kept").metadata()?;
        let began = tempfile::tempfile_in(dir.path())?.metadata()?.modified()?;
        let mut described = Vec::new();
        for spare in [None, Some(spare)] {
            let root = tempfile::tempdir_in(dir.path())?.keep();
            let is_from_spare = spare.is_some() && uses_spare;
            fs::create_dir(root.join("workspace"))?;
            checkout(Checkout { spare, ..wanted(&mirrors, &root, &commit, "", 1) }).await?;
            let kept = root.join("workspace/deep/er/kept");
            assert_eq!(kept.metadata()?.ino() == before.ino(), is_from_spare);
            for path in kept.ancestors().take(3) {
                assert!(path.metadata()?.modified()? >= began, "{path:?}");
            }
            described.push(describe(&root.join("workspace"))?);
        }
        assert_eq!(described[0], described[1]);
        assert!(described[0].contains("./link l 777 nowhere"), "{}", described[0]);
    }
    Ok(())
}

#[tokio::test]
async fn spare_keeps_most_packs_but_no_object_of_its_own_commit() -> Result {
    use std::os::unix::fs::MetadataExt;
    let server = GitServer::start("on: push\n")?;
    let dir = tempfile::tempdir()?;
    let mirrors = mirrors(dir.path());
    (0..5000)
        .try_for_each(|number| fs::write(server.repo().join(format!("file-{number}")), number.to_string()))?;
    git(&server.repo(), &["add", "."])?;
    let old = server.commit("secret", "old\n")?;
    let new = server.commit("secret", "new\n")?;
    mirrors.ensure_commit(&source(&server, "refs/heads/main", &new)?).await?;

    let packs = |tree: &Path| -> Result<Vec<_>> {
        let files = fs::read_dir(tree.join(".git/objects/pack"))?.flatten();
        let packs = files.filter(|file| file.path().extension().is_some_and(|end| end == "pack"));
        Ok(packs.map(|file| (file.file_name(), file.metadata().map(|found| found.ino()).ok())).collect())
    };
    let spare = git::Spare { directory: tempfile::tempdir_in(dir.path())?.keep(), commit: old };
    mirrors.prepare_spare(RepoId(7), &spare).await?;
    let before = packs(&spare.directory)?;

    let workspace = dir.path().join("workspace");
    fs::create_dir(&workspace)?;
    checkout(Checkout { spare: Some(spare), ..wanted(&mirrors, dir.path(), &new, "", 1) }).await?;

    let after = packs(&workspace)?;
    assert!(after.len() > 2, "{after:?}");
    assert_eq!(after.iter().filter(|pack| !before.contains(pack)).count(), 2);
    assert_eq!(git(&workspace, &["fsck", "--unreachable", "--no-reflogs"])?.trim(), "");
    assert!(!workspace.join(".git/troupe-packs").exists());
    Ok(())
}

/// Workflows use `git diff-index` to ask whether a step has changed a file.
#[tokio::test]
async fn files_of_another_owner_are_unchanged_for_git() -> Result {
    let server = GitServer::start("on: push\n")?;
    let dir = tempfile::tempdir()?;
    let mirrors = mirrors(dir.path());
    let workspace = dir.path().join("workspace");
    server.commit("top", "old\n")?;
    server.commit("left-out/file", "old\n")?;
    let commit = server.commit("kept/file", "old\n")?;
    mirrors.ensure_commit(&source(&server, "refs/heads/main", &commit)?).await?;
    fs::create_dir(&workspace)?;
    // Root trusts the repository of the user who called sudo.
    let changed = || -> Result<String> {
        let mut git = Command::new("git");
        git.args(["diff-index", "--name-only", "HEAD"]).env("SUDO_UID", "12345").current_dir(&workspace);
        let output = git.output()?;
        Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
    };
    let sparse = Sparse { patterns: vec!["kept".to_owned()], cone: true };
    for (sparse, over) in [(None, None), (None, Some(commit.clone())), (Some(sparse), None)] {
        let owner = Some((12345, 54321));
        checkout(Checkout { sparse, over, owner, ..wanted(&mirrors, dir.path(), &commit, "", 1) }).await?;
        assert_eq!(changed()?, "");
        fs::write(workspace.join("kept/file"), "new\n")?;
        assert_eq!(changed()?, "kept/file\n");
    }
    Ok(())
}

#[tokio::test]
async fn second_checkout_keeps_the_repository_but_not_its_branches_or_credentials() -> Result {
    let server = GitServer::start("on: push\n")?;
    let dir = tempfile::tempdir()?;
    let mirrors = mirrors(dir.path());
    let workspace = dir.path().join("workspace");
    let old = server.commit("file", "old\n")?;
    let new = server.commit("file", "new\n")?;
    mirrors.ensure_commit(&source(&server, "refs/heads/main", &new)?).await?;
    fs::create_dir(&workspace)?;
    let says =
        |words: &str| git(&workspace, &Vec::from_iter(words.split(' '))).map(|said| said.trim().to_owned());
    let with_login = |login: &str| format!("[http \"http://forge/\"]\n\textraheader = {login}\n");

    checkout(Checkout { config: with_login("first"), ..wanted(&mirrors, dir.path(), &old, "", 1) }).await?;
    let marker = dir.path().join("ran");
    git(&workspace, &["config", "user.name", "a \"b\" \\ #c"])?;
    says("tag kept")?;
    says("pack-refs --all")?;
    git(&workspace, &["config", "core.fsmonitor", &format!("touch {}; false", marker.display())])?;
    fs::write(workspace.join("untracked"), "")?;
    fs::write(workspace.join(".git/MERGE_HEAD"), &old)?;

    let git_ref = "refs/pull/7/merge".to_owned();
    checkout(Checkout { git_ref, config: with_login("second"), ..wanted(&mirrors, dir.path(), &new, "", 1) })
        .await?;
    assert!(
        [marker, workspace.join("untracked"), workspace.join(".git/MERGE_HEAD")]
            .iter()
            .all(|path| !path.exists())
    );
    assert_eq!(says("diff --name-only origin/main FETCH_HEAD")?, "file");
    let refs = "refs/remotes/origin/main\nrefs/remotes/pull/7/merge\nrefs/tags/kept";
    assert_eq!(says("for-each-ref --format=%(refname)")?, refs);
    assert_eq!(says("config user.name")?, "a \"b\" \\ #c");
    assert_eq!(says("config --get-all http.http://forge/.extraheader")?, "second");
    assert_eq!(says("status --porcelain")?, "");
    says("fsck")?;

    checkout(wanted(&mirrors, dir.path(), &new, "", 0)).await?;
    assert_eq!([says("rev-parse --is-shallow-repository")?, says("rev-parse origin/main")?], ["false", &new]);

    checkout(Checkout {
        origin: "git://127.0.0.1/other".to_owned(),
        ..wanted(&mirrors, dir.path(), &new, "", 1)
    })
    .await?;
    assert_eq!(says("tag")?, "");
    Ok(())
}

#[tokio::test]
async fn packs_of_a_spare_stay_only_if_they_are_whole_and_of_the_same_commit() -> Result {
    let server = GitServer::start("on: push\n")?;
    let dir = tempfile::tempdir()?;
    let mirrors = mirrors(dir.path());
    let old = server.commit("deep/file", "old\n")?;
    let new = server.commit("deep/other", "new\n")?;
    mirrors.ensure_commit(&source(&server, "refs/heads/main", &new)?).await?;

    for (commit, is_damaged, stays) in [(&old, false, true), (&new, false, false), (&old, true, false)] {
        let root = tempfile::tempdir_in(dir.path())?.keep();
        let workspace = root.join("workspace");
        let spare = git::Spare { directory: root.join("spare"), commit: old.clone() };
        [&workspace, &spare.directory].into_iter().try_for_each(fs::create_dir)?;
        mirrors.prepare_spare(RepoId(7), &spare).await?;
        let packs = spare.directory.join(".git/objects/pack");
        let mut files = fs::read_dir(&packs)?.flatten().map(|file| file.path());
        let pack = files.find(|path| path.extension().is_some_and(|end| end == "pack")).ok_or("no pack")?;
        fs::hard_link(&pack, root.join("twin"))?;
        if is_damaged {
            fs::remove_file(pack.with_extension("idx"))?;
        }
        std::os::unix::fs::chown(spare.directory.join("deep/file"), Some(12345), None)?;

        checkout(Checkout { spare: Some(spare), ..wanted(&mirrors, &root, commit, "", 1) }).await?;
        assert_eq!(git(&workspace, &["fsck", "--unreachable"])?, "");
        assert_eq!(std::os::unix::fs::MetadataExt::nlink(&root.join("twin").metadata()?) == 2, stays);
        assert_eq!(std::os::unix::fs::MetadataExt::uid(&workspace.join("deep/file").metadata()?), 0);
    }
    Ok(())
}
