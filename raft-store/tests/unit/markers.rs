//! Tests the marker files of the data directory.

use std::io;

use raft_store::disk::LocalDisk;
use raft_store::internals::markers::{
    FOUNDERS_FILE, is_marked_as_member, load_founders, mark_as_member, save_founders,
};

#[test]
fn what_was_seen_is_remembered() -> io::Result<()> {
    let dir = tempfile::tempdir()?;
    assert_eq!(
        (load_founders(&LocalDisk, dir.path())?, is_marked_as_member(&LocalDisk, dir.path())?),
        (vec![], false)
    );
    save_founders(&LocalDisk, dir.path(), &[1, u64::MAX])?;
    assert_eq!(load_founders(&LocalDisk, dir.path())?, [1, u64::MAX]);
    mark_as_member(&LocalDisk, dir.path())?;
    mark_as_member(&LocalDisk, dir.path())?;
    assert_eq!(
        (load_founders(&LocalDisk, dir.path())?, is_marked_as_member(&LocalDisk, dir.path())?),
        (vec![1, u64::MAX], true)
    );
    std::fs::write(dir.path().join(FOUNDERS_FILE), "x\n")?;
    let error = load_founders(&LocalDisk, dir.path()).expect_err("x is no id");
    assert!(error.to_string().starts_with("invalid node id in begins"), "{error}");
    Ok(())
}
