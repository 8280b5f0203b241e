//! Tests the file with the node's id.

use std::fs;

use raft_store::disk::LocalDisk;
use raft_store::identity::{Error, load_or_create};

#[test]
fn an_id_is_made_once_and_a_damaged_one_is_not_replaced() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let data = dir.path().join("data");
    let id = load_or_create(&LocalDisk, &data)?;
    assert_eq!(load_or_create(&LocalDisk, &data)?, id);
    assert!(id.0 >> 63 == 0);
    assert_ne!(load_or_create(&LocalDisk, &dir.path().join("other"))?, id);
    fs::write(data.join("node-id"), "not an id")?;
    assert!(matches!(load_or_create(&LocalDisk, &data), Err(Error::Damaged { .. })));
    fs::create_dir(data.join("log"))?;
    fs::rename(data.join("node-id"), data.join("log/1.log"))?;
    assert!(matches!(load_or_create(&LocalDisk, &data), Err(Error::Missing { .. })));
    Ok(())
}
