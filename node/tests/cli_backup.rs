//! Tests `troupe cluster backup`: what it writes, and when it writes nothing.

use std::fs;
use std::path::Path;

use raft_store::TOKEN_FILE;
use raft_store::backup::Contents;

use crate::cli_support::{Done, StandIn, bytes, stream, troupe};
use crate::support::Alone;

async fn take(node: &Alone, args: &[&str]) -> Done {
    let token = fs::read_to_string(node.data_dir().join(TOKEN_FILE)).unwrap();
    troupe(&[&node.url("")], &token, &[&["cluster", "backup"], args].concat()).await
}

fn files(dir: &Path) -> Vec<String> {
    let names = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name());
    names.map(|name| name.into_string().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_is_whole_and_says_what_is_in_it() {
    let node = Alone::start().await;
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("a.backup");
    let path = file.to_str().unwrap();
    let cluster = node.store().state().cluster.unwrap().to_string();
    let done = take(&node, &[path]).await;
    let text = done.text();
    assert!(done.code == 0 && text.contains(&cluster) && text.contains("runs:"), "{text}{}", done.stderr);
    let contents = Contents::read(fs::File::open(&file).unwrap()).unwrap();
    assert_eq!((contents.about.cluster, contents.size), (cluster, fs::metadata(&file).unwrap().len()));
    // An existing file stays, except with --force.
    fs::write(&file, "old").unwrap();
    assert_eq!(take(&node, &[path]).await.code, 4);
    assert_eq!(fs::read(&file).unwrap(), b"old");
    assert_eq!(take(&node, &[path, "--force"]).await.code, 0);
    assert!(Contents::read(fs::File::open(&file).unwrap()).is_ok());
    let device = take(&node, &["/dev/null", "--force"]).await;
    assert!(device.code == 2 && device.stderr.contains("not a regular file"), "{}", device.stderr);
    // The standard output gets only the backup.
    let piped = take(&node, &["-"]).await;
    assert!(Contents::read(&piped.stdout[..]).is_ok() && piped.stderr.contains("0 runs"), "{}", piped.stderr);
    assert_eq!(files(dir.path()), ["a.backup"]);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_truncated_backup_leaves_no_file() {
    let node = Alone::start().await;
    let whole = take(&node, &["-"]).await.stdout;
    node.stop().await;
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a.backup");
    let half = whole[..whole.len() / 2].to_vec();
    for (answer, words) in [
        (stream(&half, false), "the connection broke"),
        (stream(&half, true), "unexpected end of file"),
        (bytes(b"<html>something else</html>"), "not a backup"),
    ] {
        let server = StandIn::start(move |_, _| answer.clone()).await;
        let done = server.troupe(&["cluster", "backup", path.to_str().unwrap()]).await;
        assert!(done.code == 5 && done.stderr.contains(words), "{}: {}", done.code, done.stderr);
        assert_eq!(files(dir.path()), Vec::<String>::new());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_needs_no_cluster_and_refuses_any_change() {
    let node = Alone::start().await;
    let whole = take(&node, &["-", "--blobs"]).await.stdout;
    node.stop().await;
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a.backup");
    let mut flipped = whole.clone();
    flipped[whole.len() / 2] ^= 1;
    for (bytes, code, words) in [
        (&whole[..], 0, "is intact"),
        (&flipped[..], 2, "troupe cluster backup FILE"),
        (&whole[..whole.len() - 1], 2, "unexpected end of file"),
        (b"", 2, "not a backup"),
    ] {
        fs::write(&path, bytes).unwrap();
        let done =
            troupe(&["http://127.0.0.1:1"], "", &["cluster", "backup", "--verify", path.to_str().unwrap()])
                .await;
        assert!(done.code == code && done.stderr.contains(words), "{}: {}", done.code, done.stderr);
        assert_eq!(fs::read(&path).unwrap(), bytes);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_refuses_a_retention_that_would_delete_its_runs() {
    let node = Alone::with(|config| config.queue.retention_hours = 8760).await;
    node.until_state("the settings are agreed", |state| !state.settings.is_empty()).await;
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("a.backup");
    let config = dir.path().join("node.toml");
    let file = file.to_str().unwrap();
    let config = config.to_str().unwrap();
    assert_eq!(take(&node, &[file]).await.code, 0);
    node.stop().await;
    for (hours, code) in [(720, 4), (8760, 0)] {
        let data = dir.path().join("data");
        let text = format!(
            "node.data_dir = {data:?}\ncluster.advertise = 'here:7071'\nqueue.retention_hours = {hours}\n"
        );
        fs::write(config, text).unwrap();
        let done = troupe(&[], "", &["cluster", "restore", file, "--config", config]).await;
        assert_eq!(
            (done.code, done.stderr.contains("from 8760 to 720")),
            (code, code == 4),
            "{}",
            done.stderr
        );
    }
}
