//! Copies of blobs: how they are made, read, mended and given up.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::time::{Duration, SystemTime};

use domain::{Artifact, Blob, CopyLocation, NodeId, RunId};
use futures::TryStreamExt;
use replication::buckets::Bucket;
use replication::{AtRisk, StorageParts};
use state_machine::{Command, Progress};
use storage::blobs::{BLOCK_BYTES, Source};

use crate::support::Cluster;

fn content() -> Vec<u8> {
    (0..3 * BLOCK_BYTES + 17).map(|n| (n % 251) as u8).collect()
}

/// Runs a job on node 1 that keeps one file.
async fn produce(cluster: &Cluster) -> (Blob, RunId) {
    let node = cluster.node(1);
    let mut end = cluster.end_of(cluster.place(1).0);
    let blob = node.parts().blobs.put(&content()[..]).unwrap();
    let run = end.attempt.job.run;
    let Progress::Finished { artifacts, .. } = &mut end.what else { unreachable!() };
    artifacts.push(Artifact {
        name: String::new(),
        path: "f".to_owned(),
        size: blob.size,
        digest: blob.digest,
    });
    cluster.report(end).await;
    (blob, run)
}

fn holders(cluster: &Cluster, blob: Blob) -> Vec<u64> {
    let id = |place: &CopyLocation| if let CopyLocation::Node(node) = place { Some(node.0) } else { None };
    cluster.state().copy_locations(&blob.digest).iter().filter_map(id).collect()
}

async fn reads_right(cluster: &Cluster, n: u64, blob: Blob) {
    for range in [0..blob.size, BLOCK_BYTES - 1..2 * BLOCK_BYTES + 1, blob.size - 1..blob.size] {
        let read = cluster.node(n).read_to_vec(blob, range.clone()).await.unwrap();
        assert!(read == content()[range.start as usize..range.end as usize], "n{n} {range:?}");
    }
}

async fn survey(cluster: &Cluster, nodes: &[u64]) {
    for n in nodes {
        cluster.node(*n).survey().await.unwrap();
    }
}

fn flipped() -> Vec<u8> {
    let mut bytes = content();
    bytes[BLOCK_BYTES as usize + 5] ^= 1;
    bytes
}

fn fill_disk(parts: &mut StorageParts) {
    parts.blobs = parts.blobs.clone().with_reserve(u64::MAX);
}

fn is_garbage(cluster: &Cluster, n: u64, blob: Blob) -> bool {
    let mut garbage = BTreeSet::from([blob.digest]);
    cluster.node(n).exclude_needed_blobs(&cluster.state(), &mut garbage, cluster.state().now);
    !garbage.is_empty()
}

#[tokio::test]
async fn copies_are_made_again_after_a_loss_and_trimmed_after_a_return() {
    let cluster = Cluster::new(3);
    let (blob, run) = produce(&cluster).await;
    assert_eq!(holders(&cluster, blob).len(), 2);
    assert!(cluster.state().warnings.is_empty());
    cluster.lose(1);
    assert_eq!(cluster.node(2).health(&cluster.state()).under_replicated, 1);
    reads_right(&cluster, 2, blob).await;
    reads_right(&cluster, 3, blob).await;
    survey(&cluster, &[2, 3]).await;
    assert_eq!(holders(&cluster, blob), [1, 2, 3]);
    cluster.start(1, |_| {});
    survey(&cluster, &[1, 2, 3]).await;
    let kept = holders(&cluster, blob);
    assert_eq!(kept.len(), 2);
    assert!((1..=3).all(|n| is_garbage(&cluster, n, blob) != kept.contains(&n)));
    cluster.apply(Command::from(state_machine::ForgetRuns { runs: vec![run] }));
    assert!((1..=3).all(|n| is_garbage(&cluster, n, blob)));
}

#[tokio::test]
async fn read_continues_at_the_next_copy_when_a_node_dies() {
    let cluster = Cluster::new(2);
    let (blob, _) = produce(&cluster).await;
    cluster.start(3, |_| {});
    let begun = cluster.node(3).read(blob, 0..u64::MAX).await.unwrap();
    cluster.cut_off(1);
    assert!(begun.map_ok(Vec::from).try_concat().await.unwrap() == content());
    cluster.cut_off(2);
    let away = cluster.node(3).read_to_vec(blob, 0..1).await.unwrap_err();
    assert_eq!(away.to_string(), "cannot read any copy (n1: connection refused; n2: connection refused)");
    cluster.remove(1);
    cluster.remove(2);
    assert_eq!(cluster.node(3).read_to_vec(blob, 0..1).await.unwrap_err().kind(), ErrorKind::NotFound);
}

#[tokio::test]
async fn damaged_copy_is_passed_over_and_mended() {
    let cluster = Cluster::new(2);
    let (blob, _) = produce(&cluster).await;
    let node = cluster.node(1);
    let path = node.parts().blobs.path(&blob.digest);
    fs::write(&path, flipped()).unwrap();
    reads_right(&cluster, 1, blob).await;
    tokio::select! {
        never = node.maintain_blobs() => match never {},
        () = cluster.until("the copy is mended", |_| fs::read(&path).unwrap() == content()) => {}
    }
}

#[tokio::test]
async fn nodes_that_are_full_or_away_are_passed_over() {
    for good in 2..=4 {
        let cluster = Cluster::new(4);
        let bad: Vec<_> = (2..=4).filter(|n| *n != good).collect();
        cluster.start(bad[0], fill_disk);
        cluster.cut_off(bad[1]);
        let (blob, _) = produce(&cluster).await;
        assert_eq!(holders(&cluster, blob), [1, good]);
        assert!(cluster.state().warnings.is_empty());
    }
}

#[tokio::test]
async fn job_ends_with_a_warning_if_no_node_takes_a_copy() {
    let full = Cluster::new(2);
    full.start(2, fill_disk);
    let away = Cluster::with(2, |parts| parts.copy_timeout = Duration::from_millis(100));
    away.cut_off(2);
    for (cluster, why) in [(full, "n2: not enough disk space"), (away, "storage.copy_timeout_ms")] {
        let (blob, run) = produce(&cluster).await;
        let warnings = cluster.state().warnings.get(&run).unwrap().clone();
        assert!(warnings[0].contains(why), "{warnings:?}");
        cluster.start(2, |_| {});
        survey(&cluster, &[1]).await;
        assert_eq!(holders(&cluster, blob), [1, 2]);
    }
}

#[tokio::test]
async fn draining_node_gives_its_only_copy_away() {
    let cluster = Cluster::with(2, |parts| parts.replicas = 1);
    let (blob, _) = produce(&cluster).await;
    cluster.apply(Command::from(state_machine::SetDrain {
        node: NodeId(1),
        drain: true,
        until: None,
        boot: None,
    }));
    let at_risk = || cluster.node(2).at_risk(&cluster.state(), NodeId(1));
    let before = at_risk();
    assert_eq!(before.artifacts, 1);
    survey(&cluster, &[1, 1]).await;
    assert_eq!(at_risk(), AtRisk { artifacts: 0, to_copy: before.to_copy - 1, ..before });
    assert_eq!(holders(&cluster, blob), [2]);
}

#[tokio::test]
async fn files_of_the_first_release_are_read_and_then_copied() {
    let cluster = Cluster::of_first_release(2, |_| {});
    let (blob, _) = produce(&cluster).await;
    reads_right(&cluster, 2, blob).await;
    assert!(!is_garbage(&cluster, 1, blob));
    cluster.upgrade();
    survey(&cluster, &[1]).await;
    cluster.remove(1);
    reads_right(&cluster, 2, blob).await;
}

#[tokio::test]
async fn disk_of_a_removed_node_is_found_under_its_new_id() {
    let cluster = Cluster::with(2, |parts| parts.replicas = 1);
    let (blob, _) = produce(&cluster).await;
    let disk = cluster.node(1).parts().blobs.clone();
    cluster.remove(1);
    cluster.start(3, |parts| (parts.blobs, parts.replicas) = (disk.clone(), 1));
    assert!(!is_garbage(&cluster, 3, blob));
    reads_right(&cluster, 2, blob).await;
    survey(&cluster, &[3]).await;
    assert_eq!(holders(&cluster, blob), [3]);
}

async fn collect(cluster: &Cluster, n: u64, min_age: Duration) -> std::io::Result<u64> {
    let node = cluster.node(n);
    let listing = replication::BucketListing::read(&node.parts().bucket.get().unwrap()).await?;
    node.collect_bucket(&listing, min_age, cluster.state().now).await
}

#[tokio::test]
async fn bucket_keeps_a_blob_until_nothing_uses_it() {
    let bucket = Bucket::in_memory();
    let cluster = Cluster::with(2, |parts| parts.bucket = Some(bucket.clone()).into());
    let (blob, run) = produce(&cluster).await;
    survey(&cluster, &[1]).await;
    assert_eq!(
        cluster.state().copy_locations(&blob.digest),
        [CopyLocation::Node(NodeId(1)), CopyLocation::Bucket]
    );
    let own = fs::File::open(cluster.node(1).parts().blobs.path(&blob.digest)).unwrap();
    own.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    survey(&cluster, &[1]).await;
    assert_eq!(cluster.state().copy_locations(&blob.digest), [CopyLocation::Bucket]);
    assert_eq!(collect(&cluster, 2, Duration::ZERO).await.unwrap(), 0);
    reads_right(&cluster, 2, blob).await;

    bucket.put(&format!("blobs/{}", hex::encode(blob.digest)), flipped().into()).await.unwrap();
    let damaged = cluster.node(2).read_to_vec(blob, BLOCK_BYTES..BLOCK_BYTES + 9).await.unwrap_err();
    assert!(damaged.to_string().contains("is damaged"), "{damaged}");

    cluster.apply(Command::from(state_machine::ForgetRuns { runs: vec![run] }));
    assert_eq!(collect(&cluster, 2, Duration::from_secs(3600)).await.unwrap(), 0);
    assert_eq!(collect(&cluster, 2, Duration::ZERO).await.unwrap(), 2);
}

#[tokio::test]
async fn bucket_of_another_cluster_is_left_alone_and_nodes_take_the_copies() {
    let bucket = Bucket::in_memory();
    bucket.put("cluster", "another".into()).await.unwrap();
    let cluster = Cluster::with(2, |parts| parts.bucket = Some(bucket.clone()).into());
    let (blob, _) = produce(&cluster).await;
    assert_eq!(holders(&cluster, blob), [1, 2]);
    assert!(bucket.list("blobs").try_next().await.unwrap().is_none());
    assert_eq!(cluster.node(1).health(&cluster.state()).under_replicated, 1);
    let refused = collect(&cluster, 1, Duration::ZERO).await.unwrap_err();
    assert!(refused.to_string().contains("another cluster"), "{refused}");
}

#[tokio::test]
async fn damaged_object_is_replaced_or_counts_as_lost_until_it_is_put_back() {
    let bucket = Bucket::in_memory();
    let cluster = Cluster::with(1, |parts| parts.bucket = Some(bucket.clone()).into());
    let (blob, _) = produce(&cluster).await;
    let node = cluster.node(1);
    let name = format!("blobs/{}", hex::encode(blob.digest));
    // The size stays, so only a read shows the damage.
    let damage_and_scrub = async || {
        bucket.put(&name, Vec::from_iter(content().iter().map(|byte| !byte)).into()).await.unwrap();
        let listing = replication::BucketListing::read(&bucket).await.unwrap();
        node.scrub_bucket(&listing, cluster.state().now).await.unwrap();
    };
    damage_and_scrub().await;
    assert!(bucket.get(&name).await.unwrap() == content());

    cluster.apply(state_machine::DropCopies { node: NodeId(1), digests: vec![blob.digest], keep: None });
    fs::remove_file(node.parts().blobs.path(&blob.digest)).unwrap();
    damage_and_scrub().await;
    node.look_for_lost_objects().await.unwrap();
    assert_eq!(node.health(&cluster.state()).unavailable, 1);

    bucket.put(&name, content().into()).await.unwrap();
    node.look_for_lost_objects().await.unwrap();
    assert_eq!(cluster.state().copy_locations(&blob.digest), [CopyLocation::Bucket]);
}
