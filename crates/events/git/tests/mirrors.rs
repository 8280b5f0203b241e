//! Tests mirrors with a real git server.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use domain::RepoId;
use fixtures::{GitServer, PrivateGit, Result, git};
use git::{CloneUrl, Error, MAX_CHANGED_PATHS, Mirrors, ResolvedRef, Source};

pub fn mirrors(dir: &Path) -> Mirrors {
    Mirrors::new(dir.join("mirrors"), Duration::from_secs(60))
}

pub fn source(server: &GitServer, git_ref: &str, commit: &str) -> Result<Source> {
    let url = CloneUrl::parse(&server.url())?;
    Ok(Source { repo: RepoId(7), url, git_ref: git_ref.to_owned(), commit: commit.to_owned() })
}

#[tokio::test]
async fn no_path_makes_git_fail() -> Result {
    let server = GitServer::start("on: push\n")?;
    let commit = server.commit("!first", "text")?;
    let dir = tempfile::tempdir()?;
    let mirrors = mirrors(dir.path());
    mirrors.ensure_commit(&source(&server, "refs/heads/main", &commit)?).await?;
    assert_eq!(mirrors.read_file(RepoId(7), &commit, "!first").await?, Some(b"text".to_vec()));
    for path in ["", ":(odd)action.yml", ":!first", "!first/action.yml", &"a".repeat(200_000)] {
        assert_eq!(mirrors.read_file(RepoId(7), &commit, path).await?, None, "{path:.20}");
    }
    Ok(())
}

#[tokio::test]
async fn commit_is_fetched_incrementally_and_its_workflows_are_read() -> Result {
    let server = GitServer::start("on: push\n")?;
    let dir = tempfile::tempdir()?;
    let mirrors = mirrors(dir.path());
    let first = mirrors.ensure_commit(&source(&server, "refs/heads/main", "")?).await?.commit;
    assert_eq!(
        mirrors.read_workflows(RepoId(7), &first).await?,
        [(".github/workflows/ci.yml".to_owned(), b"on: push\n".to_vec())]
    );
    let second = server.commit(".troupe/workflows/b.yaml", "on: push # troupe\n")?;
    assert_eq!(mirrors.ensure_commit(&source(&server, "refs/heads/main", &second)?).await?.commit, second);
    // A short name finds a tag, and then a branch of the same name, which takes precedence.
    git(&server.repo(), &["tag", "stable", &first])?;
    let stable =
        |git_ref: &str, commit: &str| ResolvedRef { git_ref: git_ref.to_owned(), commit: commit.to_owned() };
    let found = mirrors.ensure_commit(&source(&server, "stable", "")?).await?;
    assert_eq!(found, stable("refs/tags/stable", &first));
    git(&server.repo(), &["branch", "stable", &second])?;
    let found = mirrors.ensure_commit(&source(&server, "stable", "")?).await?;
    assert_eq!(found, stable("refs/heads/stable", &second));
    let files = mirrors.read_workflows(RepoId(7), &second).await?;
    assert_eq!(files.iter().map(|(p, _)| p.as_str()).collect::<Vec<_>>(), [".troupe/workflows/b.yaml"]);
    Ok(())
}

#[tokio::test]
async fn mirrors_of_removed_repositories_are_removed() -> Result {
    let server = GitServer::start("on: push\n")?;
    let dir = tempfile::tempdir()?;
    let mirrors = mirrors(dir.path());
    assert_eq!(mirrors.remove_unused(|_| false).await?, [], "there are none yet");
    let other = Source { repo: RepoId(8), ..source(&server, "main", "")? };
    mirrors.ensure_commit(&source(&server, "main", "")?).await?;
    mirrors.ensure_commit(&other).await?;
    fs::create_dir(dir.path().join("mirrors/lost+found"))?;
    assert_eq!(mirrors.remove_unused(|repo| repo == RepoId(7)).await?, [RepoId(8)]);
    assert!(mirrors.dir(RepoId(7)).join("HEAD").exists() && !mirrors.dir(RepoId(8)).exists());
    // The mirror is created again when it is needed.
    mirrors.ensure_commit(&other).await?;
    assert!(mirrors.dir(RepoId(8)).join("HEAD").exists());
    Ok(())
}

#[tokio::test]
async fn changed_paths_of_a_push_are_found_for_any_previous_commit() -> Result {
    let server = GitServer::start("on: push\n")?;
    let dir = tempfile::tempdir()?;
    let mirrors = mirrors(dir.path());
    let repo = RepoId(7);
    let first = server.head()?;
    let second = server.commit("docs/a b.md", "one")?;
    git(&server.repo(), &["checkout", "-q", "-b", "topic", &first])?;
    server.commit("src/one", "1")?;
    let topic = server.commit("src/\u{e9}", "2")?;
    git(&server.repo(), &["checkout", "-q", "main"])?;
    let third = server.commit("docs/c.md", "two")?;
    git(&server.repo(), &["mv", "docs/c.md", "docs/d.md"])?;
    let renamed = server.commit("docs/e.md", "three")?;
    mirrors.ensure_commit(&source(&server, "refs/heads/main", &renamed)?).await?;
    assert_eq!(mirrors.default_branch(repo).await?, "refs/heads/main");
    let zeros = "0".repeat(40);
    let gone = "1".repeat(40);
    for (before, after, wanted) in [
        (&first, &third, vec!["docs/a b.md", "docs/c.md"]),
        (&second, &third, vec!["docs/c.md"]),
        (&third, &third, vec![]),
        // A renamed file counts with both names.
        (&third, &renamed, vec!["docs/c.md", "docs/d.md", "docs/e.md"]),
        // Force push, and the previous commit still exists: the difference between both commits.
        (&second, &topic, vec!["docs/a b.md", "src/one", "src/\u{e9}"]),
        // New branch, or force push and the previous commit is gone: all changes since the default branch.
        (&zeros, &topic, vec!["src/one", "src/\u{e9}"]),
        (&gone, &topic, vec!["src/one", "src/\u{e9}"]),
        (&String::new(), &topic, vec!["src/one", "src/\u{e9}"]),
        // New branch at a commit of the default branch: the changes of that commit, or all files of the first
        // one.
        (&zeros, &second, vec!["docs/a b.md"]),
        (&zeros, &first, vec![".github/workflows/ci.yml"]),
    ] {
        assert_eq!(mirrors.changed_paths(repo, before, after).await?, wanted, "{before}..{after}");
    }
    let found = mirrors.changed_paths_of_pull_request(repo, &[&third], &topic).await?;
    assert_eq!(found.unwrap(), ["src/one", "src/\u{e9}"]);
    let error = mirrors.changed_paths(repo, "--output=x", &topic).await.unwrap_err();
    assert!(matches!(error, Error::BadRef { .. }), "{error}");
    let error = mirrors.changed_paths(repo, &first, &gone).await.unwrap_err();
    assert!(matches!(error, Error::Failed { .. }), "{error}");
    Ok(())
}

/// Commits `count` files with names of `length` characters, and returns the paths that this commit has changed.
async fn many_changed_paths(count: usize, length: usize) -> Result<std::result::Result<Vec<String>, Error>> {
    let server = GitServer::start("on: push\n")?;
    let dir = tempfile::tempdir()?;
    let mirrors = mirrors(dir.path());
    let first = server.head()?;
    for number in 1..count {
        fs::write(server.repo().join(format!("{number:0length$}")), "")?;
    }
    let second = server.commit("zz", "")?;
    mirrors.ensure_commit(&source(&server, "refs/heads/main", &second)?).await?;
    Ok(mirrors.changed_paths(RepoId(7), &first, &second).await)
}

#[tokio::test]
async fn changed_paths_are_whole_or_refused() -> Result {
    assert_eq!(many_changed_paths(3100, 100).await??.len(), 3100);
    for (count, length) in [(MAX_CHANGED_PATHS + 1, 5), (MAX_CHANGED_PATHS * 2 / 3, 240)] {
        let error = many_changed_paths(count, length).await?.unwrap_err();
        assert!(matches!(error, Error::TooManyChanges), "{error}");
    }
    Ok(())
}

#[tokio::test]
async fn default_branch_and_pull_request_heads_are_found() -> Result {
    let server = GitServer::start("on: push\n")?;
    let dir = tempfile::tempdir()?;
    let mirrors = mirrors(dir.path());
    let first = server.head()?;
    git(&server.repo(), &["checkout", "-q", "-b", "trunk"])?;
    let second = server.commit("file", "x")?;
    let found = mirrors.ensure_commit(&source(&server, "", "")?).await?;
    assert_eq!((found.git_ref.as_str(), found.commit), ("refs/heads/trunk", second.clone()));
    git(&server.repo(), &["symbolic-ref", "HEAD", "refs/heads/main"])?;
    let found = mirrors.ensure_commit(&source(&server, "", "")?).await?;
    assert_eq!((found.git_ref.as_str(), &found.commit), ("refs/heads/main", &first));
    // Bitbucket Cloud sends only the first 12 characters of a commit's id.
    let found = mirrors.ensure_commit(&source(&server, "refs/heads/trunk", &second[..12])?).await?;
    assert_eq!(found.commit, second);
    let refused =
        mirrors.ensure_commit(&source(&server, "refs/heads/trunk", &second[..11])?).await.unwrap_err();
    assert!(matches!(refused, Error::BadRef { .. }), "{refused}");
    // A fork's commits are on no branch of the repository.
    git(&server.repo(), &["checkout", "-q", "--detach"])?;
    let third = server.commit("file", "y")?;
    git(&server.repo(), &["update-ref", "refs/pull/1/head", &third])?;
    git(&server.repo(), &["checkout", "-q", "main"])?;
    let found = mirrors.ensure_commit(&source(&server, "refs/pull/1/head", &third)?).await?;
    assert_eq!((found.git_ref.as_str(), &found.commit), ("refs/pull/1/head", &third));
    let found = mirrors.ensure_commit(&source(&server, "refs/pull/1/head", "")?).await?;
    assert_eq!(found.commit, third);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn burst_of_requests_gets_no_stale_commit() -> Result {
    let server = GitServer::start("on: push\n")?;
    let dir = tempfile::tempdir()?;
    let mirrors = mirrors(dir.path());
    let mut commits = Vec::new();
    let mut requests = tokio::task::JoinSet::new();
    for number in 0..12 {
        commits.push(server.commit("file", &number.to_string())?);
        git(&server.repo(), &["update-ref", "refs/pull/1/head", "HEAD"])?;
        for git_ref in ["refs/heads/main", "refs/pull/1/head"] {
            let mirrors = mirrors.clone();
            let source = source(&server, git_ref, "")?;
            requests.spawn(async move { (number, mirrors.ensure_commit(&source).await) });
        }
    }
    for (number, found) in requests.join_all().await {
        let found = found?;
        assert!(commits[number..].contains(&found.commit), "request {number} for {}", found.git_ref);
    }
    Ok(())
}

#[tokio::test]
async fn missing_commits_and_bad_refs_are_errors() -> Result {
    let server = GitServer::start("on: push\n")?;
    let dir = tempfile::tempdir()?;
    let mirrors = mirrors(dir.path());
    let absent = "0123456789012345678901234567890123456789";
    let error = mirrors.ensure_commit(&source(&server, "refs/heads/main", absent)?).await.unwrap_err();
    assert!(
        matches!(&error, Error::NoSuchCommit { wanted: Some(wanted), .. } if wanted == absent),
        "{error}"
    );
    let error = mirrors.ensure_commit(&source(&server, "--upload-pack=touch", "")?).await.unwrap_err();
    assert!(matches!(error, Error::BadRef { .. }), "{error}");
    let url = CloneUrl::parse(&server.url().replace("demo", "absent"))?;
    let error =
        mirrors.ensure_commit(&Source { url, ..source(&server, "refs/heads/main", "")? }).await.unwrap_err();
    assert!(matches!(error, Error::Failed { .. }), "{error}");
    Ok(())
}

#[tokio::test]
async fn credentials_reach_neither_the_command_line_nor_the_error() -> Result {
    let dir = tempfile::tempdir()?;
    let closed = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
    let url = CloneUrl::parse(&format!("http://user:s3cret@127.0.0.1:{closed}/demo"))?;
    let source =
        Source { repo: RepoId(1), url, git_ref: "refs/heads/main".to_owned(), commit: String::new() };
    let error = mirrors(dir.path()).ensure_commit(&source).await.unwrap_err().to_string();
    assert!(error.contains("127.0.0.1") && !error.contains("s3cret"), "{error}");
    Ok(())
}

#[tokio::test]
async fn private_repository_is_fetched_only_with_the_right_token() -> Result {
    let server = PrivateGit::start("on: push\n", "x-access-token", "r1ght-t0ken")?;
    let dir = tempfile::tempdir()?;
    let mirrors = mirrors(dir.path());
    let fetched = |token: &str| -> Result<Source> {
        let url = CloneUrl::parse(&server.url())?;
        let url = if token.is_empty() { url } else { url.with_token(token)? };
        Ok(Source { repo: RepoId(7), url, git_ref: "main".to_owned(), commit: String::new() })
    };
    for (token, words) in [("", "terminal prompts disabled"), ("wr0ng-t0ken", "Authentication failed")] {
        let error = mirrors.ensure_commit(&fetched(token)?).await.unwrap_err().to_string();
        assert!(error.contains(words) && !error.contains("t0ken"), "{error}");
    }
    mirrors.ensure_commit(&fetched("r1ght-t0ken")?).await?;
    // The token is stored nowhere.
    let kept = fixtures::files_with(dir.path(), "t0ken")?;
    assert!(kept.is_empty(), "{kept:?}");
    Ok(())
}

#[tokio::test]
async fn redirects_are_not_followed_and_do_not_leak_the_token() -> Result {
    let server = PrivateGit::start("on: push\n", "x-access-token", "r1ght-t0ken")?;
    let other = PrivateGit::start("on: push\n", "", "")?;
    let dir = tempfile::tempdir()?;
    let mirrors = mirrors(dir.path());
    for to in [&other.url(), "http://0.0.0.0:1", "file:///etc"] {
        server.redirect(Some(to));
        let url = CloneUrl::parse(&server.url())?.with_token("r1ght-t0ken")?;
        let source = Source { repo: RepoId(7), url, git_ref: "main".to_owned(), commit: String::new() };
        let error = mirrors.ensure_commit(&source).await.unwrap_err().to_string();
        assert!(error.contains("302") && !error.contains("t0ken"), "{error}");
    }
    assert_eq!(other.asked(), [], "the other server was asked");
    Ok(())
}

/// These addresses lead to this machine, where nothing listens. A broken guard would reach nobody else.
#[tokio::test]
async fn forbidden_addresses_are_never_contacted() -> Result {
    let dir = tempfile::tempdir()?;
    for url in ["http://0.0.0.0:1/x", "git://[::]:1/x", "ssh://git@0.0.0.0:1/x"] {
        let url = CloneUrl::parse(url)?;
        let source = Source { repo: RepoId(1), url, git_ref: "main".to_owned(), commit: String::new() };
        let error = mirrors(dir.path()).ensure_commit(&source).await.unwrap_err();
        assert!(matches!(error, Error::Refused { .. }), "{error}");
    }
    Ok(())
}

#[tokio::test]
async fn private_key_file_is_private_and_exists_only_while_git_runs() -> Result {
    use std::os::unix::fs::PermissionsExt;
    Command::new("ssh").arg("-V").output().map_err(|error| format!("this test needs ssh: {error}"))?;
    let key = "-----BEGIN OPENSSH PRIVATE KEY-----\nczNjcmV0\n-----END OPENSSH PRIVATE KEY-----";
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let dir = tempfile::tempdir()?;
    let mirrors = mirrors(dir.path());
    let url = CloneUrl::parse(&format!("ssh://git@{address}/x.git"))?.with_key(key)?;
    let source = Source { repo: RepoId(1), url, git_ref: "main".to_owned(), commit: String::new() };
    let keys = dir.path().join("mirrors/.keys");
    let seen = async {
        // When ssh sends its banner, it has read all options and the key file exists.
        let (mut asked, _) = listener.accept().await?;
        let mut banner = [0; 8];
        tokio::io::AsyncReadExt::read_exact(&mut asked, &mut banner).await?;
        let files: Vec<_> = fs::read_dir(&keys)?.collect::<std::io::Result<_>>()?;
        let modes = (fs::metadata(&keys)?.permissions().mode(), files[0].metadata()?.permissions().mode());
        let text = fs::read_to_string(files[0].path())?;
        Result::Ok((banner, files.len(), (modes.0 & 0o777, modes.1 & 0o777), text))
    };
    let (fetched, seen) = tokio::join!(mirrors.ensure_commit(&source), seen);
    assert_eq!(seen?, (*b"SSH-2.0-", 1, (0o700, 0o600), format!("{key}\n")));
    let error = fetched.unwrap_err().to_string();
    assert!(!error.contains("czNjcmV0"), "{error}");
    assert_eq!(fs::read_dir(&keys)?.count(), 0, "the key file is removed when git ends");
    Ok(())
}

/// Forges store the commits of forks with those of the repository, and serve each of them by its id.
#[tokio::test]
async fn pushed_commit_must_be_on_its_ref() -> Result {
    let server = GitServer::start("on: push\n")?;
    let dir = tempfile::tempdir()?;
    let mirrors = mirrors(dir.path());
    let first = server.head()?;
    git(&server.repo(), &["checkout", "-q", "-b", "strange"])?;
    let strange = server.commit("evil", "")?;
    git(&server.repo(), &["checkout", "-q", "main"])?;
    let second = server.commit("later", "")?;
    let pushed = |git_ref: &str, commit: &str| source(&server, git_ref, commit);
    for commit in [&first, &second] {
        assert_eq!(mirrors.ensure_on_ref(&pushed("refs/heads/main", commit)?).await?.commit, *commit);
    }
    // The mirror now has the commit from another branch.
    assert_eq!(mirrors.ensure_commit(&pushed("refs/heads/strange", &strange)?).await?.commit, strange);
    let refused = mirrors.ensure_on_ref(&pushed("refs/heads/main", &strange)?).await;
    assert!(matches!(refused, Err(Error::NoSuchCommit { .. })), "{refused:?}");
    // A new ref is found for a commit that the mirror already has.
    git(&server.repo(), &["branch", "release", &first])?;
    assert_eq!(mirrors.ensure_on_ref(&pushed("refs/heads/release", &first)?).await?.commit, first);
    Ok(())
}
