//! Verifying a scheduled backup on a peer's disk.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use domain::BackupFailure;
use node::internals::backup_folder::LocalFolder;

#[tokio::test]
async fn damaged_backup_is_told_from_a_verification_that_was_killed() {
    let dir = tempfile::tempdir().unwrap();
    let folder = LocalFolder { path: dir.path().into(), reserve: 0, program: dir.path().join("troupe") };
    let verify_with = async |script: &str| {
        fs::write(&folder.program, format!("#!/bin/sh\n{script}\n")).unwrap();
        fs::set_permissions(&folder.program, fs::Permissions::from_mode(0o755)).unwrap();
        folder.verify().await
    };
    let damaged = verify_with("echo troupe: it is damaged >&2; exit 2").await;
    assert_eq!(damaged, Err(BackupFailure::Verification("it is damaged".to_owned())));
    let killed = verify_with("kill -9 $$").await;
    assert!(matches!(&killed, Err(BackupFailure::Storage(why)) if why.contains("SIGKILL")), "{killed:?}");
}
