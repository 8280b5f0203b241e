//! Tests logs in a cluster: copied while they grow, read while nodes fail, sealed, and removed.

use std::convert::Infallible;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;

use domain::{AttemptId, CopyLocation, NodeId, Timestamp};
use futures::future::BoxFuture;
use futures::{FutureExt, TryStreamExt};
use replication::bulk::{BulkRequest, FetchError, Peers};
use state_machine::Command;
use storage::blobs::ByteStream;
use storage::logs::{Content, FrameRef, LogStore, Selection, SpoolCopier};
use tokio::task::JoinSet;

use crate::support::{Cluster, PATIENCE};

/// An attempt on node 1, whose second node is node 2.
struct Job {
    id: AttemptId,
    store: LogStore,
    copier: SpoolCopier,
}

impl Job {
    fn start(cluster: &Cluster) -> Self {
        Self::adopt(cluster, cluster.place(1).0)
    }

    fn adopt(cluster: &Cluster, id: AttemptId) -> Self {
        let store = cluster.node(1).parts().logs.clone();
        fs::create_dir_all(store.attempt_dir(id)).unwrap();
        let copier = store.copier(id, &store.attempt_dir(id).join("spool"), 9, None, &mut drop).unwrap();
        Self { id, store, copier }
    }

    /// Writes text and then a note, which [`shown`] shows as `|`.
    fn write(&mut self, step: u16, text: &str) {
        self.copier.write_message(Timestamp(5), step, text, Some(Content::StepStarted)).unwrap();
    }

    fn clean(self) -> AttemptId {
        self.store.end(self.id);
        fs::remove_file(self.store.attempt_dir(self.id).join(LogStore::REPLAY_LOG_FILE)).unwrap();
        self.id
    }
}

fn keep(cluster: &Cluster, nodes: &[u64]) -> JoinSet<Infallible> {
    let keepers = nodes.iter().map(|n| cluster.node(*n)).map(|node| async move {
        tokio::select! {
            never = node.maintain_logs() => never,
            never = node.maintain_blobs() => never,
        }
    });
    keepers.collect()
}

fn original(cluster: &Cluster, n: u64, id: AttemptId) -> PathBuf {
    cluster.node(n).parts().logs.attempt_dir(id).join("log")
}

fn copy(cluster: &Cluster, n: u64, id: AttemptId) -> PathBuf {
    cluster.node(n).parts().log_copies.attempt_dir(id).join("log")
}

async fn copied(cluster: &Cluster, n: u64, id: AttemptId) {
    let all = fs::read(original(cluster, 1, id)).unwrap();
    cluster
        .until("the copy is equal", |_| fs::read(copy(cluster, n, id)).is_ok_and(|copy| copy == all))
        .await;
}

async fn files_removed(cluster: &Cluster, id: AttemptId) {
    let files = [original(cluster, 1, id), copy(cluster, 2, id)];
    cluster.until("the files are removed", |_| !files.iter().any(|file| file.exists())).await;
}

fn shown(frames: &[u8]) -> String {
    FrameRef::all(frames)
        .map(|one| if one.note.is_some() { "|" } else { str::from_utf8(one.output).unwrap() })
        .collect()
}

async fn rest(log: ByteStream) -> String {
    shown(&tokio::time::timeout(PATIENCE, log.map_ok(Vec::from).try_concat()).await.unwrap().unwrap())
}

async fn next(log: &mut ByteStream) -> String {
    shown(&tokio::time::timeout(PATIENCE, log.try_next()).await.unwrap().unwrap().unwrap())
}

async fn read(cluster: &Cluster, id: AttemptId) -> io::Result<String> {
    Ok(rest(cluster.node(3).log(id, 0, false).await?).await)
}

#[tokio::test]
async fn follower_gets_each_frame_once_from_first_node_copy_restarted_node_and_sealed_log() {
    let cluster = Cluster::new(3);
    let _second = keep(&cluster, &[2]);
    let id = cluster.place(1).0;
    let mut log = cluster.node(3).log(id, 0, true).await.unwrap();
    let mut job = Job::adopt(&cluster, id);
    job.write(0, "a");
    assert_eq!(next(&mut log).await, "a|");
    job.write(1, "");
    job.write(1, "b");
    copied(&cluster, 2, id).await;
    cluster.cut_off(1);
    assert_eq!(next(&mut log).await, "|b|");
    assert_eq!(read(&cluster, id).await.unwrap(), "a||b|");
    assert_eq!(cluster.node(3).log_outline(id).await.unwrap().lines(), 2);
    cluster.start(1, |_| {});
    let mut job = Job::adopt(&cluster, job.clean());
    job.write(2, "c");
    assert_eq!(next(&mut log).await, "c|");
    copied(&cluster, 2, id).await;
    job.write(3, "");
    cluster.finish(job.clean()).await;
    let _first = keep(&cluster, &[1]);
    files_removed(&cluster, id).await;
    cluster.cut_off(1);
    assert_eq!(rest(log).await, "|");
    assert_eq!(read(&cluster, id).await.unwrap(), "a||b|c||");
    assert_eq!(cluster.node(3).log_outline(id).await.unwrap().lines(), 3);
}

#[tokio::test]
async fn lost_attempt_is_sealed_from_its_copy_and_again_when_its_node_returns_with_more() {
    let cluster = Cluster::new(3);
    let _others = keep(&cluster, &[2, 3]);
    let mut job = Job::start(&cluster);
    job.write(0, "a");
    copied(&cluster, 2, job.id).await;
    let log = cluster.node(3).log(job.id, 0, true).await.unwrap();
    cluster.lose(1);
    job.write(0, "b");
    let id = job.clean();
    assert_eq!(rest(log).await, "a|");
    cluster.until("the copy is replaced", |_| !copy(&cluster, 2, id).exists()).await;
    assert_eq!(read(&cluster, id).await.unwrap(), "a|");
    cluster.start(1, |_| {});
    let _first = keep(&cluster, &[1]);
    files_removed(&cluster, id).await;
    assert_eq!(read(&cluster, id).await.unwrap(), "a|b|");
    assert!(cluster.state().open_logs.is_empty());
}

#[tokio::test]
async fn copy_resumes_after_a_torn_write_and_moves_when_its_node_is_lost() {
    let cluster = Cluster::new(3);
    let mut job = Job::start(&cluster);
    ["a", "", "", "b"].into_iter().for_each(|text| job.write(0, text));
    fs::create_dir_all(copy(&cluster, 2, job.id).parent().unwrap()).unwrap();
    // Within the second of three notes at one offset.
    fs::write(copy(&cluster, 2, job.id), &fs::read(original(&cluster, 1, job.id)).unwrap()[..80]).unwrap();
    let _others = keep(&cluster, &[2, 3]);
    copied(&cluster, 2, job.id).await;
    assert!(!copy(&cluster, 3, job.id).exists());
    cluster.lose(2);
    copied(&cluster, 3, job.id).await;
}

#[tokio::test]
async fn copy_replaces_an_original_that_has_less() {
    let cluster = Cluster::new(3);
    let _all = keep(&cluster, &[1, 2, 3]);
    let mut job = Job::start(&cluster);
    job.write(0, "a");
    job.write(0, "b");
    copied(&cluster, 2, job.id).await;
    fs::File::options().write(true).open(original(&cluster, 1, job.id)).unwrap().set_len(80).unwrap();
    let id = job.clean();
    cluster.finish(id).await;
    files_removed(&cluster, id).await;
    assert_eq!(read(&cluster, id).await.unwrap(), "a|b|");
}

#[tokio::test]
async fn copy_brings_back_a_sealed_log_whose_only_node_is_lost() {
    // No value is adopted, so each node uses its own.
    let cluster = Cluster::of_first_release(3, |_| {});
    cluster.apply(state_machine::RaiseRelease { to: domain::Release::current() });
    cluster.start(1, |parts| parts.replicas = 1);
    let _others = keep(&cluster, &[2, 3]);
    let mut job = Job::start(&cluster);
    job.write(0, "a");
    copied(&cluster, 2, job.id).await;
    let id = job.clean();
    cluster.finish(id).await;
    cluster.cut_off(1);
    assert_eq!(read(&cluster, id).await.unwrap(), "a|");
    cluster.lose(1);
    let digest = cluster.state().logs.get(&id).unwrap().blob.digest;
    cluster
        .until("the blob is back", |state| {
            state.copy_locations(&digest).contains(&CopyLocation::Node(NodeId(3)))
        })
        .await;
}

/// Node 1 never answers.
struct Frozen(Arc<dyn Peers>);

impl Peers for Frozen {
    fn fetch(&self, node: NodeId, wanted: BulkRequest) -> BoxFuture<'_, Result<ByteStream, FetchError>> {
        if node == NodeId(1) { std::future::pending().boxed() } else { self.0.fetch(node, wanted) }
    }
}

#[tokio::test]
async fn copy_answers_while_the_first_node_is_frozen() {
    let cluster = Cluster::new(3);
    cluster.start(3, |parts| parts.peers = Arc::new(Frozen(Arc::clone(&parts.peers))));
    let _second = keep(&cluster, &[2]);
    let mut job = Job::start(&cluster);
    job.write(0, "a\nb\n");
    copied(&cluster, 2, job.id).await;
    let third = cluster.node(3);
    let (all, tail) = tokio::join!(read(&cluster, job.id), third.log_tail(job.id, Selection::default(), 1));
    assert_eq!((all.unwrap().as_str(), tail.unwrap()), ("a\nb\n|", 2));
}

#[tokio::test]
async fn logs_of_the_first_release_are_read_as_before_and_sealed_after_the_upgrade() {
    let cluster = Cluster::of_first_release(3, |_| {});
    let _all = keep(&cluster, &[1, 2, 3]);
    let mut job = Job::start(&cluster);
    job.write(0, "a");
    job.write(1, "b");
    let id = job.clean();
    let without_log = cluster.place(1).0;
    cluster.finish(id).await;
    cluster.finish(without_log).await;
    let step = Selection { step: Some(1), ..Selection::default() };
    assert_eq!(rest(cluster.node(3).select_log(id, step, true).await.unwrap()).await, "b|");
    cluster.cut_off(1);
    let error = read(&cluster, id).await.unwrap_err();
    assert!(error.to_string().ends_with("n1: connection refused"), "{error}");
    cluster.start(1, |_| {});
    cluster.upgrade();
    files_removed(&cluster, id).await;
    cluster.until("all logs are closed", |state| state.open_logs.is_empty()).await;
    assert_eq!(read(&cluster, without_log).await.unwrap_err().kind(), ErrorKind::NotFound);
    cluster.remove(1);
    assert_eq!(read(&cluster, id).await.unwrap(), "a|b|");
}

#[tokio::test]
async fn log_of_a_removed_node_is_found_and_sealed_where_its_disk_is() {
    let cluster = Cluster::new(4);
    let mut job = Job::start(&cluster);
    job.write(0, "a");
    let id = job.clean();
    cluster.apply(Command::Report(cluster.end_of(id)));
    cluster.remove(1);
    assert_eq!(read(&cluster, id).await.unwrap_err().kind(), ErrorKind::NotFound);
    fs::rename(cluster.dir.path().join("n1"), cluster.dir.path().join("n4")).unwrap();
    assert_eq!(read(&cluster, id).await.unwrap(), "a|");
    let forgotten = copy(&cluster, 4, AttemptId { number: 9, ..id });
    fs::create_dir_all(forgotten.parent().unwrap()).unwrap();
    fs::write(&forgotten, "").unwrap();
    let _heir = keep(&cluster, &[4]);
    cluster
        .until("the files are removed", |_| !original(&cluster, 4, id).exists() && !forgotten.exists())
        .await;
    cluster.lose(4);
    assert_eq!(read(&cluster, id).await.unwrap(), "a|");
}
