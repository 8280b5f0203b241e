//! The trash, in which directories wait for their deletion.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use safe_fs::space::Budget;
use storage::trash::Trash;

fn workspace(attempts: &Path) -> io::Result<PathBuf> {
    let workspace = attempts.join("attempt/workspace");
    fs::create_dir_all(workspace.join("modules"))?;
    Ok(workspace)
}

#[test]
fn tree_is_moved_whole_into_a_private_trash() -> io::Result<()> {
    let dir = tempfile::tempdir()?;
    let trash = Trash::new(dir.path(), Budget::default());
    let workspace = workspace(dir.path())?;
    trash.discard([&workspace, &dir.path().join("missing")])?;
    let moved: Vec<_> = fs::read_dir(&trash.directory)?.collect::<io::Result<_>>()?;
    assert!(!workspace.exists() && moved.len() == 1 && moved[0].path().join("modules").exists());
    assert_eq!(fs::metadata(&trash.directory)?.permissions().mode() & 0o777, 0o700);
    Ok(())
}

#[test]
fn trash_holds_one_tree_while_the_disk_is_low() -> io::Result<()> {
    for (low, expected) in [(0, 2), (u64::MAX, 1)] {
        let dir = tempfile::tempdir()?;
        let trash = Trash::new(dir.path(), Budget { low: Some(low), ..Budget::default() });
        for _ in 0..2 {
            let workspace = workspace(dir.path())?;
            trash.discard([&workspace])?;
            assert!(!workspace.exists());
        }
        assert_eq!(fs::read_dir(&trash.directory)?.count(), expected);
    }
    Ok(())
}

#[test]
fn tree_that_cannot_be_moved_is_deleted_in_place() -> io::Result<()> {
    let dir = tempfile::tempdir()?;
    let trash = Trash::new(dir.path(), Budget::default());
    let workspace = workspace(dir.path())?;
    fs::write(&trash.directory, "in the way")?;
    trash.discard([&workspace])?;
    assert!(!workspace.exists());
    Ok(())
}
