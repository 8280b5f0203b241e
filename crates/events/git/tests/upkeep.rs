//! Tests that mirrors are packed, repaired and evicted, and lose no commit that only they have.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use fixtures::{GitServer, Result, git};
use git::{ActionRepository, CloneUrl, StoredMirror};

use crate::support::{Node, REPO};

fn shell(directory: &Path, script: &str) -> Result {
    let status = Command::new("sh").args(["-ec", script]).current_dir(directory).status()?;
    assert!(status.success(), "{script}");
    Ok(())
}

/// Returns a text that git can compress only to `kib`.
fn noise(kib: usize) -> String {
    (0..kib * 64).map(|_| format!("{:032x}\n", rand::random::<u128>())).collect()
}

/// Checks out as a job does, and returns the content of `file`.
async fn build(node: &Node, server: &GitServer, commit: &str) -> Result<String> {
    let url = CloneUrl::parse(&server.url())?;
    node.mirrors.run_operation(|| node.checkout(&url, commit, |_| {})).await?;
    Ok(node.read("file").unwrap_or_default())
}

/// Builds a commit, and then takes it from the server by a forced push that the mirror sees.
async fn build_orphan(node: &Node, server: &GitServer) -> Result<String> {
    let orphan = server.commit("file", "orphan")?;
    build(node, server, &orphan).await?;
    git(&server.repo(), &["reset", "--quiet", "--hard", "HEAD^"])?;
    git(&server.repo(), &["reflog", "expire", "--expire=now", "--all"])?;
    git(&server.repo(), &["prune"])?;
    build(node, server, &server.commit("file", "successor")?).await?;
    Ok(orphan)
}

async fn only_mirror(node: &Node) -> Result<StoredMirror> {
    let mut all = node.mirrors.list().await?;
    assert_eq!(all.len(), 1, "{all:?}");
    Ok(all.remove(0))
}

#[tokio::test]
async fn packing_shrinks_a_mirror_and_keeps_orphans() -> Result {
    let server = GitServer::start("on: push\n")?;
    let node = Node::new()?;
    let orphan = build_orphan(&node, &server).await?;
    let mut text = noise(300);
    for _ in 0..5 {
        text += "one more line\n";
        build(&node, &server, &server.commit("file", &text)?).await?;
    }
    let packs = node.mirrors.dir(REPO).join("objects/pack");
    shell(
        &packs,
        "for pack in *.pack; do touch ${pack%.pack}.keep; done; touch tmp_pack_a .tmp-1-pack-a.pack",
    )?;
    let before = only_mirror(&node).await?;
    node.mirrors.pack(&before, 0).await?;
    assert!(only_mirror(&node).await?.bytes > before.bytes / 2, "the disk had no room for packing");
    node.mirrors.pack(&before, u64::MAX).await?;
    assert!(only_mirror(&node).await?.bytes < before.bytes / 2);
    shell(&packs, "test $(ls -A | grep -cv -e '.idx$' -e '.rev$') = 1")?;
    assert_eq!(build(&node, &server, &orphan).await?, "orphan");
    Ok(())
}

const DAMAGE_BESIDE_OBJECTS: [&str; 9] = [
    "touch refs/heads/main.lock HEAD.lock packed-refs.lock shallow.lock",
    ": >refs/heads/main",
    "echo nonsense >packed-refs",
    "echo nonsense >HEAD",
    "echo '[[' >config",
    "rm HEAD",
    "rm config",
    "rm -r refs",
    "truncate -s 99 objects/pack/*.idx",
];
const DAMAGE_TO_OBJECTS: [&str; 4] = [
    "truncate -s 99 objects/pack/*.pack",
    "dd if=/dev/zero of=$(ls -S objects/pack/*.pack | head -1) bs=1 seek=9000 count=99 conv=notrunc status=none",
    "rm $(ls -S objects/pack/*.pack | head -1)",
    "rm -r objects",
];

fn damage(mirror: &Path, script: &str) -> Result {
    println!("damage: {script}");
    shell(mirror, &format!("chmod -R u+w .; {script}"))
}

#[tokio::test]
async fn damaged_mirror_serves_the_next_push_and_keeps_orphans() -> Result {
    let server = GitServer::start("on: push\n")?;
    let node = Node::new()?;
    git(node.dir.path(), &["init", "--quiet"])?;
    let orphan = build_orphan(&node, &server).await?;
    for script in DAMAGE_BESIDE_OBJECTS {
        damage(&node.mirrors.dir(REPO), script)?;
        assert_eq!(build(&node, &server, &server.commit("file", script)?).await?, script);
    }
    assert_eq!(build(&node, &server, &orphan).await?, "orphan");
    assert!(!node.dir.path().join(".git/FETCH_HEAD").exists(), "git has left the mirror");
    Ok(())
}

#[tokio::test]
async fn lost_objects_are_fetched_again() -> Result {
    let server = GitServer::start("on: push\n")?;
    let text = noise(20);
    server.commit("file", &text)?;
    for script in DAMAGE_TO_OBJECTS {
        let node = Node::new()?;
        build(&node, &server, &server.head()?).await?;
        let commit = server.commit(".github/workflows/other.yml", script)?;
        build(&node, &server, &commit).await?;
        damage(&node.mirrors.dir(REPO), script)?;
        if let Ok(workflows) = node.mirrors.read_workflows(REPO, &commit).await {
            assert_eq!(workflows.len(), 2, "a workflow was left out silently");
        }
        assert!(build(&node, &server, &commit).await? == text);
    }
    Ok(())
}

#[tokio::test]
async fn mirror_of_an_action_is_repaired_and_evicted() -> Result {
    let server = GitServer::start("on: push\n")?;
    let node = Node::new()?;
    let action = ActionRepository::new(CloneUrl::parse(&server.url())?, egress::Trust::Registered);
    let text = noise(20);
    server.commit("file", &text)?;
    let extract = async |note: &str| -> Result {
        server.commit("note", note)?;
        let commit = node.mirrors.resolve_action(&action, "main").await?.commit;
        node.mirrors.extract_action(&action, &commit, &node.workspace(), None).await?;
        assert!(node.read("file").as_ref() == Some(&text));
        Ok(())
    };
    extract("first").await?;
    for script in ["touch shallow.lock", "echo nonsense >shallow", "echo '[[' >config", DAMAGE_TO_OBJECTS[1]]
    {
        damage(&only_mirror(&node).await?.path, script)?;
        extract(script).await?;
    }
    assert!(node.mirrors.evict(&only_mirror(&node).await?).await? > Some(20 << 10));
    extract("last").await
}

#[tokio::test]
async fn outage_and_false_alarm_leave_a_mirror_whole() -> Result {
    let mut server = GitServer::start("on: push\n")?;
    let node = Node::new()?;
    let known = server.commit("file", "known")?;
    build(&node, &server, &known).await?;
    let unknown = server.commit("file", "unknown")?;
    server.stop()?;
    // Git calls a commit that was never fetched a bad object.
    assert!(!node.mirrors.was_tip_of(REPO, &known, &unknown).await);
    let outage = build(&node, &server, &unknown).await.err().ok_or("the server must be down")?;
    assert!(outage.to_string().starts_with("git fetch failed"), "{outage}");
    assert_eq!(build(&node, &server, &known).await?, "known");
    Ok(())
}

#[tokio::test]
async fn eviction_spares_a_mirror_in_use_and_keeps_orphans_until_they_expire() -> Result {
    let server = GitServer::start("on: push\n")?;
    let node = Node::new()?;
    server.commit("large", &noise(200))?;
    let orphan = build_orphan(&node, &server).await?;
    let evict = async || -> Result<Option<u64>> { Ok(node.mirrors.evict(&only_mirror(&node).await?).await?) };
    let during_use = node.mirrors.run_operation(|| async {
        build(&node, &server, &orphan).await?;
        evict().await
    });
    assert_eq!(during_use.await?, None);

    let large_files = node.mirrors.dir(REPO).join("lfs/objects");
    fs::create_dir_all(&large_files)?;
    assert!(evict().await? > Some(200 << 10));
    assert!(!node.mirrors.has_mirror(REPO) && !large_files.exists());
    assert_eq!(evict().await?, None);
    assert_eq!(build(&node, &server, &orphan).await?, "orphan");

    evict().await?;
    node.mirrors.expire_saved_commits(&only_mirror(&node).await?, Duration::ZERO).await?;
    let lost = build(&node, &server, &orphan).await.err().ok_or("the server must not have the orphan")?;
    assert!(lost.to_string().starts_with(&format!("{orphan} was not found")), "{lost}");
    Ok(())
}
