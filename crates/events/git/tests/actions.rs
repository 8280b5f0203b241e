//! Tests published actions with real git servers.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use domain::RepoId;
use egress::Trust;
use fixtures::{GitServer, PrivateGit, Result, git};
use git::{ActionRepository, CloneUrl, Error, MAX_WORKFLOW_BYTES, Mirrors, Source};

const PATIENCE: Duration = Duration::from_secs(60);
/// Seeds of the random trees. More of them find nothing new.
const SEEDS: std::ops::Range<u64> = 1..4;

/// A node with empty mirrors.
struct Node {
    dir: tempfile::TempDir,
    mirrors: Mirrors,
}

impl Node {
    fn new() -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let mirrors = Mirrors::new(dir.path().join("mirrors"), PATIENCE);
        Ok(Self { dir, mirrors })
    }

    fn actions(&self) -> PathBuf {
        self.dir.path().join("mirrors/actions")
    }
}

fn action(url: &str) -> Result<ActionRepository> {
    Ok(ActionRepository::new(CloneUrl::parse(url)?, Trust::Registered))
}

fn annotate(repo: &Path, tag: &str, commit: &str) -> Result {
    let by = ["-c", "user.name=t", "-c", "user.email=t@example.com"];
    git(repo, &[&by[..], &["tag", "-f", "-a", "-m", "a tag", tag, commit]].concat())?;
    Ok(())
}

#[tokio::test]
async fn a_ref_leads_to_the_commit_that_it_names_now() -> Result {
    let mut server = GitServer::start("on: push\n")?;
    let node = Node::new()?;
    let action = action(&server.url())?;
    let repo = server.repo();
    let first = server.head()?;
    let second = server.commit("action.yml", "name: two\n")?;
    let third = server.commit("action.yml", "name: three\n")?;
    git(&repo, &["tag", "v1", &first])?;
    annotate(&repo, "v2", &second)?;
    // These end like the wanted names, so the server lists them too.
    git(&repo, &["tag", "refs/tags/v1", &third])?;
    git(&repo, &["branch", "releases/v2", &first])?;
    for (git_ref, wanted) in [
        ("v1", &first),
        ("v2", &second),
        ("refs/tags/v2", &second),
        ("releases/v2", &first),
        ("main", &third),
        ("refs/heads/main", &third),
        (first.as_str(), &first),
    ] {
        assert_eq!(node.mirrors.resolve_action(&action, git_ref).await?.commit, *wanted, "{git_ref}");
        assert_eq!(
            node.mirrors.fetch_other_repository(&action, git_ref, false).await?.1.commit,
            *wanted,
            "{git_ref}"
        );
    }
    let (mirror, point) = node.mirrors.fetch_other_repository(&action, "", false).await?;
    assert_eq!(point.git_ref, "refs/heads/main");
    assert_eq!((&point.commit, git(&mirror, &["cat-file", "-t", &point.commit])?.trim()), (&third, "commit"));
    // Both tags move, and a branch gets the name of one.
    git(&repo, &["tag", "-f", "v1", &second])?;
    annotate(&repo, "v2", &third)?;
    git(&repo, &["branch", "v1", &first])?;
    assert_eq!(node.mirrors.resolve_action(&action, "v1").await?.commit, second);
    assert_eq!(node.mirrors.resolve_action(&action, "v2").await?.commit, third);
    // A commit needs no server once it is here, and a tag always does.
    server.stop()?;
    assert_eq!(node.mirrors.resolve_action(&action, &second).await?.commit, second);
    let error = node.mirrors.resolve_action(&action, "v1").await.unwrap_err();
    let words = format!("ls-remote for v1 of {} failed", server.url());
    assert!(matches!(error, Error::Failed { .. }) && error.to_string().contains(&words), "{error}");
    Ok(())
}

#[tokio::test]
async fn what_is_missing_is_named() -> Result {
    let server = GitServer::start("on: push\n")?;
    let node = Node::new()?;
    let private = PrivateGit::start("on: push\n", "x-access-token", "r1ght-t0ken")?;
    let public = PrivateGit::start("on: push\n", "", "")?;
    let no_commit = "1".repeat(40);
    for (url, git_ref, words) in [
        (server.url(), "v9", "v9 was not found in "),
        (server.url(), no_commit.as_str(), "1111 was not found in "),
        (public.url(), no_commit.as_str(), "1111 was not found in "),
        (server.url().replace("demo", "other"), "v1", "cannot find or read the repository"),
        (public.url().replace("demo", "other"), "v1", "cannot find or read the repository"),
        (public.url().replace("demo", "other"), no_commit.as_str(), "cannot find or read the repository"),
        (private.url(), "main", "cannot find or read the repository"),
        (private.url().replace("//", "//ann:wr0ng@"), "main", "cannot find or read the repository"),
    ] {
        let repository = action(&url)?;
        let error = node.mirrors.resolve_action(&repository, git_ref).await.unwrap_err();
        assert!(matches!(error, Error::NoSuchCommit { .. }), "{url} {git_ref}: {error:?}");
        let error = error.to_string();
        assert!(error.contains(words) && error.ends_with(&repository.url.redacted()), "{url}: {error}");
        assert!(!error.contains("wr0ng"), "{error}");
    }
    let repository = action(&server.url())?;
    for bad in ["", "-u", "a..b", "v*"] {
        let error = node.mirrors.resolve_action(&repository, bad).await.unwrap_err();
        assert!(matches!(error, Error::BadRef { .. }), "{bad}: {error}");
    }
    for bad in ["main", "--all", ""] {
        let error = node.mirrors.read_action_file(&repository, bad, "action.yml").await.unwrap_err();
        assert!(matches!(error, Error::BadRef { .. }), "{bad}: {error}");
    }
    Ok(())
}

/// Random numbers from a seed (xorshift).
struct Numbers(u64);

impl Numbers {
    fn below(&mut self, limit: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 % limit as u64) as usize
    }
}

/// Writes random files, programs and symbolic links into a working copy.
fn grow(repo: &Path, seed: u64) -> Result {
    let mut numbers = Numbers(seed);
    let names = ["a", "b c", "-d", ":e", "\u{e9}\n", ".hidden", "dist", "node_modules"];
    let targets = ["a", "../a", "/etc/passwd", "../../../../etc", "nowhere"];
    for _ in 0..30 {
        let depth = numbers.below(4);
        let folder = (0..depth).fold(repo.to_owned(), |path, _| path.join(names[numbers.below(names.len())]));
        let path = folder.join(names[numbers.below(names.len())]);
        // The random path may go through a file, or be taken.
        if fs::create_dir_all(&folder).is_err() || path.symlink_metadata().is_ok() {
            continue;
        }
        match numbers.below(3) {
            0 => symlink(targets[numbers.below(targets.len())], &path)?,
            kind => {
                fs::write(&path, vec![b'x'; numbers.below(10_000)])?;
                fs::set_permissions(&path, Permissions::from_mode([0o644, 0o755][kind - 1]))?;
            }
        }
    }
    Ok(())
}

/// All files below a directory except git's: type and whether it is a program, and content or target.
fn files(root: &Path) -> Result<BTreeMap<PathBuf, (u32, Vec<u8>)>> {
    let mut found = BTreeMap::new();
    let mut waiting = vec![root.to_owned()];
    while let Some(directory) = waiting.pop() {
        for entry in fs::read_dir(directory)? {
            let path = entry?.path();
            let is = path.symlink_metadata()?;
            if is.is_dir() {
                waiting.extend((!path.ends_with(".git")).then_some(path));
                continue;
            }
            let content = match is.is_symlink() {
                true => fs::read_link(&path)?.into_os_string().into_encoded_bytes(),
                false => fs::read(&path)?,
            };
            found.insert(path.strip_prefix(root)?.to_owned(), (is.mode() & 0o170100, content));
        }
    }
    Ok(found)
}

#[tokio::test]
async fn a_node_that_knows_only_the_commit_writes_all_its_files() -> Result {
    let server = GitServer::start("on: push\n")?;
    let action = action(&server.url())?;
    for seed in SEEDS {
        println!("seed {seed}");
        grow(&server.repo(), seed)?;
        let commit = server.commit("action.yml", &format!("name: {seed}\n"))?;
        let wanted = files(&server.repo())?;
        // No branch or tag leads to the commit any more.
        git(&server.repo(), &["reset", "-q", "--hard", "HEAD~1"])?;
        let node = Node::new()?;
        let to = node.dir.path().join("actions/team/demo/v1");
        let owner = (node.dir.path().metadata()?.uid() == 0).then_some((12345, 54321));
        node.mirrors.extract_action(&action, &commit, &to, owner).await?;
        assert!(wanted == files(&to)?, "seed {seed}");
        assert!(!to.join(".git").exists());
        let given = |path: &Path| path.symlink_metadata().map(|is| (is.uid(), is.gid()));
        if let Some(owner) = owner {
            assert_eq!((given(&to)?, given(&to.join("action.yml"))?), (owner, owner));
        }
        // What a job changes is in no other copy, and a second try begins anew.
        fs::write(to.join("action.yml"), "changed")?;
        fs::write(to.join("more"), "")?;
        node.mirrors.extract_action(&action, &commit, &to, None).await?;
        assert!(wanted == files(&to)?, "seed {seed}");
        assert_eq!(fs::read_dir(to.parent().ok_or("no parent")?)?.count(), 1, "something was left over");
    }
    Ok(())
}

#[tokio::test]
async fn one_file_is_read_on_any_node() -> Result {
    let server = GitServer::start("on: push\n")?;
    let action = action(&server.url())?;
    let repo = server.repo();
    fs::create_dir_all(repo.join("sub/deep"))?;
    for (link, target) in [
        ("sub/action.yml", "../action.yml"),
        ("sub/deep/action.yml", "./../action.yml"),
        ("sub/out.yml", "../../action.yml"),
        ("sub/root.yml", "/etc/passwd"),
        ("sub/self.yml", "self.yml"),
    ] {
        symlink(target, repo.join(link))?;
    }
    fs::write(repo.join(":odd.yml"), "odd")?;
    fs::write(repo.join("large.yml"), vec![b'x'; 2 * MAX_WORKFLOW_BYTES as usize])?;
    let too_large = " ".repeat(MAX_WORKFLOW_BYTES as usize + 1);
    let commit = server.commit("action.yml", "name: x\n")?;
    let node = Node::new()?;
    for (path, wanted) in [
        ("action.yml", Some("name: x\n")),
        ("./action.yml", Some("name: x\n")),
        ("sub/action.yml", Some("name: x\n")),
        ("sub/deep/action.yml", Some("name: x\n")),
        (":odd.yml", Some("odd")),
        ("sub/out.yml", None),
        ("sub/root.yml", None),
        ("sub/self.yml", None),
        ("large.yml", Some(&too_large)),
        ("sub/", None),
        ("", None),
        ("nowhere/action.yml", None),
        ("action.yml/action.yml", None),
    ] {
        let read = node.mirrors.read_action_file(&action, &commit, path).await?;
        assert_eq!(read.as_deref(), wanted.map(str::as_bytes), "{path}");
    }
    let error = node.mirrors.read_action_file(&action, &commit, "../action.yml").await.unwrap_err();
    assert!(matches!(error, Error::BadPath { .. }), "{error}");
    Ok(())
}

/// Such a server gives the newest commit alone, but an older one only with all others.
#[tokio::test]
async fn an_old_server_gives_every_commit_too() -> Result {
    let server = PrivateGit::start("on: push\n", "", "")?;
    let node = Node::new()?;
    server.speak_old_protocol();
    let action = action(&server.url())?;
    let older = server.commit("action.yml", "older")?;
    let newest = server.commit("action.yml", "newest")?;
    assert_eq!(node.mirrors.resolve_action(&action, "main").await?.commit, newest);
    for (commit, text) in [(&older, "older"), (&newest, "newest")] {
        let read = node.mirrors.read_action_file(&action, commit, "action.yml").await?;
        assert_eq!(read.as_deref(), Some(text.as_bytes()));
    }
    let later = server.commit("action.yml", "later")?;
    let last = server.commit("action.yml", "last")?;
    assert_eq!(node.mirrors.resolve_action(&action, &later).await?.commit, later);
    assert_eq!(node.mirrors.resolve_action(&action, "main").await?.commit, last);
    let error = node.mirrors.resolve_action(&action, &"1".repeat(40)).await.unwrap_err();
    assert!(matches!(error, Error::NoSuchCommit { .. }), "{error}");
    Ok(())
}

#[tokio::test]
async fn what_was_fetched_is_given_only_to_those_who_could_fetch_it() -> Result {
    let server = PrivateGit::start("on: push\n", "x-access-token", "r1ght-t0ken")?;
    let node = Node::new()?;
    let url = CloneUrl::parse(&server.url())?;
    let as_given = |token: &str| -> Result<ActionRepository> {
        Ok(ActionRepository::new(url.clone().with_token(token)?, Trust::Registered))
    };
    let own = as_given("r1ght-t0ken")?;
    let commit = node.mirrors.resolve_action(&own, "main").await?.commit;
    for other in [action(&server.url())?, as_given("an0ther-t0ken")?] {
        let error = node.mirrors.read_action_file(&other, &commit, "action.yml").await.unwrap_err();
        assert!(matches!(error, Error::NoSuchCommit { .. }), "{error}");
    }
    // A workflow file may not name a server in a private network, whatever was fetched from there.
    let asked = server.asked().len();
    let by_others = ActionRepository { trust: Trust::Others, ..own };
    let error = node.mirrors.resolve_action(&by_others, &commit).await.unwrap_err();
    assert!(matches!(error, Error::Refused { .. }) && error.to_string().contains(&server.url()), "{error}");
    assert_eq!(server.asked().len(), asked, "the server was asked");
    assert_eq!(node.actions().metadata()?.mode() & 0o777, 0o700);
    Ok(())
}

#[tokio::test]
async fn mirrors_of_unused_actions_are_removed() -> Result {
    let server = GitServer::start("on: push\n")?;
    let node = Node::new()?;
    let action = action(&server.url())?;
    let source = Source {
        repo: RepoId(7),
        url: action.url.clone(),
        git_ref: "main".to_owned(),
        commit: String::new(),
    };
    node.mirrors.ensure_commit(&source).await?;
    let commit = node.mirrors.resolve_action(&action, "main").await?.commit;
    let mirror = fs::read_dir(node.actions())?.next().ok_or("no mirror")??.path();
    let long_ago = SystemTime::now() - Duration::from_secs(15 * 24 * 3600);
    let age = || fs::File::open(mirror.join("HEAD"))?.set_modified(long_ago);
    // Use keeps the mirror, although its repository is not one of the cluster's.
    age()?;
    node.mirrors.read_action_file(&action, &commit, "action.yml").await?;
    assert_eq!(node.mirrors.remove_unused(|_| false).await?, [RepoId(7)]);
    assert!(mirror.exists());
    age()?;
    assert_eq!(node.mirrors.remove_unused(|_| true).await?, []);
    assert!(!mirror.exists());
    // It is created again when it is needed.
    assert_eq!(node.mirrors.resolve_action(&action, "main").await?.commit, commit);
    Ok(())
}
