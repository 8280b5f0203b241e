//! The function `hashFiles`.

use std::os::fd::AsFd;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use rustix::fs::FileType;
use safe_fs::Folder;
use sha2::{Digest, Sha256};
use storage::hashes::{FOLLOW_LINKS_OPTION, HashLimits, LIMITS, hash_within_limits, open_regular_file};
use tokio_util::sync::CancellationToken;

fn hash(dir: &Path, patterns: &[&str]) -> String {
    let patterns: Vec<_> = patterns.iter().map(|p| (*p).to_owned()).collect();
    hash_within_limits(
        &Folder::new(dir),
        Path::new("/workspace"),
        &patterns,
        LIMITS,
        &CancellationToken::new(),
    )
    .unwrap_or_else(|error| error.to_string())
}

#[test]
fn hashing_has_limits_and_can_be_cancelled() -> io::Result<()> {
    let dir = tempfile::tempdir()?;
    // A sparse file without any data.
    fs::File::create(dir.path().join("x.lock"))?.set_len(15 << 40)?;
    fs::write(dir.path().join("y.lock"), "y")?;
    let of = |limits, stop: &CancellationToken| {
        hash_within_limits(
            &Folder::new(dir.path()),
            Path::new("/workspace"),
            &["*.lock".to_owned()],
            limits,
            stop,
        )
        .expect_err("it is refused")
        .to_string()
    };
    let on = CancellationToken::new();
    let bytes = of(HashLimits { bytes: 1 << 20, ..LIMITS }, &on);
    assert_eq!(bytes, "the matching files have more than 1048576 bytes");
    assert_eq!(of(HashLimits { files: 1, ..LIMITS }, &on), "more than 1 files match");
    assert_eq!(of(HashLimits { time: Duration::ZERO, ..LIMITS }, &on), "timed out after 0 seconds");
    assert!(hash(dir.path(), &[&"{".repeat(4000)]).ends_with("more than 32 pairs of braces"));
    on.cancel();
    assert_eq!(of(LIMITS, &on), "cancelled");
    Ok(())
}

#[test]
fn only_regular_files_are_opened() -> io::Result<()> {
    let dir = tempfile::tempdir()?;
    let fifo = dir.path().join("fifo");
    rustix::fs::mknodat(rustix::fs::CWD, &fifo, FileType::Fifo, rustix::fs::Mode::from(0o600), 0)?;
    let root = safe_fs::open_root(dir.path())?;
    assert!(
        open_regular_file(root.as_fd(), Path::new("fifo"))
            .is_err_and(|e| e.to_string().contains("no longer a regular file"))
    );
    Ok(())
}

#[test]
fn files_that_match_are_hashed_in_order_and_links_are_followed_within_the_workspace() -> io::Result<()> {
    let dir = tempfile::tempdir()?;
    fs::create_dir_all(dir.path().join("sub/deep"))?;
    fs::write(dir.path().join("b.lock"), "b")?;
    fs::write(dir.path().join("sub/deep/a.lock"), "a")?;
    std::os::unix::fs::symlink("/etc/passwd", dir.path().join("link.lock"))?;
    // printf 'b' | sha256sum, then of those bytes; and of both, in the order of paths.
    let one = hex::encode(Sha256::digest(Sha256::digest("b")));
    let both = hex::encode(Sha256::digest([Sha256::digest("b"), Sha256::digest("a")].concat()));
    assert_eq!(hash(dir.path(), &["*.lock"]), one);
    assert_eq!(hash(dir.path(), &["**/*.lock"]), both);
    assert_eq!(hash(dir.path(), &["./sub", "b.lock"]), both);
    assert_eq!(hash(dir.path(), &["**/*.lock\n!sub/**\n# remark"]), one);
    assert_eq!(hash(dir.path(), &["link.lock", "none"]), "", "it leads out of the workspace");
    assert_eq!(hash(dir.path(), &["/workspace/*.lock"]), one);
    assert_eq!(hash(dir.path(), &["/workspace/**/*.lock\n!/workspace/sub"]), one);
    assert_eq!(hash(dir.path(), &["/elsewhere/*.lock"]), "");
    std::os::unix::fs::symlink("../b.lock", dir.path().join("sub/same.txt"))?;
    assert_eq!(hash(dir.path(), &["sub/*.txt"]), one);
    std::os::unix::fs::symlink("/workspace/sub", dir.path().join("again"))?;
    assert_eq!(
        hash(dir.path(), &["again/*.txt"]),
        "",
        "a link to a directory is not followed unless asked for"
    );
    assert_eq!(hash(dir.path(), &[FOLLOW_LINKS_OPTION, "again/*.txt"]), one);
    assert_eq!(hash(dir.path(), &["again/same.txt"]), one, "the search starts behind the link");
    assert!(hash(dir.path(), &["[z"]).contains("[z"));
    Ok(())
}
