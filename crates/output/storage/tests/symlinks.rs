//! Following symbolic links in a workspace.

use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use storage::symlinks::resolve;

#[test]
fn a_link_is_followed_as_the_job_sees_it_and_never_out_of_the_workspace() -> io::Result<()> {
    let dir = tempfile::tempdir()?;
    let at = |path: &str| dir.path().join(path);
    std::fs::create_dir_all(at("a/b"))?;
    std::fs::write(at("a/b/file"), "")?;
    for (target, link) in [
        ("a/b", "short"),
        ("/workspace/a/b/file", "absolute"),
        ("../short/file", "a/up"),
        ("../outside", "out"),
        ("/etc/passwd", "other"),
        ("loop", "loop"),
        ("a/none", "dangling"),
    ] {
        symlink(target, at(link))?;
    }
    let root = safe_fs::open_root(dir.path())?;
    let real = |path: &str| resolve(root.as_fd(), Path::new(path), Path::new("/workspace"));
    for path in ["a/b/file", "short/file", "absolute", "a/up"] {
        assert_eq!(real(path), Some(PathBuf::from("a/b/file")), "{path}");
    }
    for path in ["out", "other", "loop", "dangling"] {
        assert_eq!(real(path), None, "{path}");
    }
    Ok(())
}
