//! Tests the directory that holds the current snapshot.

use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

use cluster_state::ClusterState;
use openraft::LogId;
use openraft::alias::SnapshotMetaOf;
use raft_store::disk::LocalDisk;
use raft_store::internals::snapshots::SnapshotDir;
use raft_store::{SnapshotError, SnapshotFile, TypeConfig};

fn meta(index: u64) -> SnapshotMetaOf<TypeConfig> {
    SnapshotMetaOf::<TypeConfig> { last_log_id: Some(LogId::new_term_index(1, index)), ..Default::default() }
}

fn state(ad_hoc_number: u64) -> ClusterState {
    ClusterState { ad_hoc_number, ..ClusterState::default() }
}

fn open(dir: &Path) -> SnapshotDir {
    SnapshotDir::open(Arc::new(LocalDisk), dir).expect("opened")
}

#[test]
fn checked_snapshot_is_not_read_again() -> Result<(), SnapshotError> {
    let dir = tempfile::tempdir().expect("a directory");
    let mut checked = open(dir.path()).write(&meta(1), &state(7))?;
    assert_eq!(checked.content()?.state.ad_hoc_number, 7);
    let mut unchecked = SnapshotFile::open(&LocalDisk, &checked.path)?;
    fs::write(&checked.path, b"other bytes").expect("the file is written");
    assert_eq!(checked.clone().content()?.state.ad_hoc_number, 7);
    assert!(matches!(unchecked.content(), Err(SnapshotError::Damaged { .. })));
    Ok(())
}

#[test]
fn slow_builder_does_not_replace_a_newer_snapshot() -> Result<(), SnapshotError> {
    let here = tempfile::tempdir().expect("one");
    let there = tempfile::tempdir().expect("another");
    let snapshots = open(here.path());
    snapshots.write(&meta(3), &state(3))?;
    let newer = open(there.path()).write(&meta(9), &state(9))?;
    let received = snapshots.temporary().expect("a file");
    let bytes = fs::read(&newer.path).expect("the newer one");
    received.file.write_all_at(&bytes, 0).expect("received");
    snapshots.adopt(&SnapshotFile::open(&LocalDisk, &received.path)?)?;
    // The file was renamed and is the snapshot now, so this drop removes nothing.
    drop(received);
    assert_eq!(snapshots.write(&meta(5), &state(5))?.meta()?, meta(9));
    let mut current = snapshots.current()?.expect("a snapshot");
    assert_eq!(current.content()?.state.ad_hoc_number, 9);
    assert_eq!(snapshots.write(&meta(10), &state(10))?.meta()?, meta(10));
    assert_eq!(fs::read_dir(here.path()).expect("the directory").count(), 1);
    Ok(())
}

#[test]
fn files_of_a_dead_process_are_removed() -> io::Result<()> {
    let dir = tempfile::tempdir()?;
    open(dir.path()).write(&meta(3), &state(3))?;
    for left in ["new-0", "received.snapshot"] {
        fs::write(dir.path().join(left), b"half of one")?;
    }
    let snapshots = open(dir.path());
    assert_eq!(fs::read_dir(dir.path())?.count(), 1);
    assert_eq!(snapshots.current()?.expect("a snapshot").meta()?, meta(3));
    Ok(())
}
