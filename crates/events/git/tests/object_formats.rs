//! Tests repositories whose objects are named with SHA-256.

use std::fs;
use std::time::Instant;

use egress::Trust;
use fixtures::{GitServer, Result, git};
use git::{ActionRepository, CloneUrl, MergeResult, Spare};

use crate::mirrors::source;
use crate::support::{Node, REPO};

/// Replaces the server's repository with one of the given format, and returns its only commit.
fn create_again(server: &GitServer, format: &str) -> Result<String> {
    fs::remove_dir_all(server.repo().join(".git"))?;
    git(&server.repo(), &["init", "-q", "-b", "main", "--object-format", format])?;
    server.commit("format", format)
}

#[tokio::test]
async fn mirror_and_checkouts_follow_the_format_of_the_server() -> Result {
    let server = GitServer::start("on: push\n")?;
    let url = CloneUrl::parse(&server.url())?;
    let node = Node::new()?;
    for format in ["sha256", "sha1", "sha256"] {
        let first = create_again(&server, format)?;
        node.checkout(&url, &first, |_| {}).await?;
        assert_eq!(node.read("format").as_deref(), Some(format));
        assert!(node.mirrors.changed_paths(REPO, "", &first).await?.contains(&"format".to_owned()));

        let spare = Spare { directory: tempfile::tempdir_in(&node.dir)?.keep(), commit: first };
        node.mirrors.prepare_spare(REPO, &spare).await?;
        let second = server.commit("deep/file", format)?;
        node.checkout(&url, &second, |checkout| checkout.spare = Some(spare)).await?;
        assert_eq!(git(&node.workspace(), &["rev-parse", "HEAD"])?.trim(), second);
        assert_eq!(git(&node.workspace(), &["diff-index", "HEAD"])?, "");
        git(&node.workspace(), &["fsck", "--full"])?;
    }
    Ok(())
}

#[tokio::test]
async fn pull_request_with_sha256_is_merged() -> Result {
    let server = GitServer::start("on: push\n")?;
    let start = create_again(&server, "sha256")?;
    server.commit("of-base", "base")?;
    git(&server.repo(), &["checkout", "-qb", "topic", &start])?;
    let head = server.commit("of-head", "head")?;
    let node = Node::new()?;
    let base = source(&server, "refs/heads/main", "")?;
    let merged = node.mirrors.merge(&base, &head, "refs/pull/1/merge", Instant::now()).await?;
    let MergeResult::Clean(merge) = merged else { panic!("{merged:?}") };
    node.checkout(&base.url, &merge.commit, |_| {}).await?;
    assert!(node.read("of-base").is_some() && node.read("of-head").is_some());
    Ok(())
}

#[tokio::test]
async fn action_with_sha256_is_fetched_and_outlasts_an_id_of_the_other_format() -> Result {
    let mut server = GitServer::start("on: push\n")?;
    let of_sha1 = server.head()?;
    let commit = create_again(&server, "sha256")?;
    let repository = ActionRepository::new(CloneUrl::parse(&server.url())?, Trust::Registered);
    let node = Node::new()?;
    assert_eq!(node.mirrors.resolve_action(&repository, "main").await?.commit, commit);
    let missing = node.mirrors.resolve_action(&repository, &of_sha1).await;
    assert!(matches!(missing, Err(git::Error::NoSuchCommit { .. })), "{missing:?}");
    server.stop()?;
    node.mirrors.extract_action(&repository, &commit, &node.workspace(), None).await?;
    assert_eq!(node.read("format").as_deref(), Some("sha256"));
    Ok(())
}
