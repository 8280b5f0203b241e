//! Downloaded files stay inside their folder, and replace others only if forced.

use client::Failure;
use client::internals::artifact_download::DownloadFolder;

#[test]
fn only_plain_relative_paths_have_a_place() {
    let dir = tempfile::tempdir().unwrap();
    let folder = DownloadFolder { path: dir.path(), force: true };
    for path in ["../x", "a/../../x", "/etc/x", "a//x", "", ".", "./x", "a/.", "a/", "x\0y"] {
        let refused = folder.safe_path(path);
        assert!(matches!(refused, Err(Failure::UnsafePath { .. })), "{path:?}: {refused:?}");
    }
    for path in ["x", "a/b/c", "..x", "a/...", "a\\..\\b"] {
        assert_eq!(folder.safe_path(path).unwrap(), dir.path().join(path));
    }
}

#[cfg(unix)]
#[test]
fn a_link_in_the_folder_is_not_followed() {
    use std::io::Write as _;

    let dir = tempfile::tempdir().unwrap();
    let outside = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink(outside.path(), dir.path().join("out")).unwrap();
    let folder = DownloadFolder { path: dir.path(), force: true };
    assert!(matches!(folder.safe_path("out/x"), Err(Failure::UnsafePath { .. })));
    // The link itself may be replaced by a file: that stays inside the folder.
    let mut file = tempfile::NamedTempFile::new_in(dir.path()).unwrap();
    file.write_all(b"new").unwrap();
    folder.store(file, "out").unwrap();
    assert_eq!(std::fs::read(dir.path().join("out")).unwrap(), b"new");
    assert!(outside.path().read_dir().unwrap().next().is_none());
}

#[test]
fn existing_files_stay_unless_forced() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("x"), "old").unwrap();
    let folder = DownloadFolder { path: dir.path(), force: false };
    assert!(matches!(folder.safe_path("x"), Err(Failure::FileExists { .. })));
    assert!(matches!(folder.safe_path("x/y"), Err(Failure::UnsafePath { .. })));
    assert!(DownloadFolder { force: true, ..folder }.safe_path("x").is_ok());
}
