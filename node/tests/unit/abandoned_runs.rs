//! Finding the directories of local runs that were killed.

use std::path::{Path, PathBuf};

use node::internals::abandoned_runs::{DATA_DIR, create_run_dir, find_abandoned};

#[test]
fn only_a_directory_of_a_node_that_nobody_holds_is_abandoned() {
    let temporary = tempfile::tempdir().unwrap();
    let of_a_node = |dir: &Path| {
        std::fs::create_dir(dir.join(DATA_DIR)).unwrap();
        std::fs::write(dir.join(DATA_DIR).join("lock"), "").unwrap();
    };
    let found = || find_abandoned(temporary.path()).into_iter().map(|(dir, _)| dir).collect::<Vec<_>>();
    let (run, lock) = create_run_dir(temporary.path()).unwrap();
    of_a_node(run.path());
    let somebodys = temporary.path().join("troupe-run-by-hand");
    std::fs::create_dir(&somebodys).unwrap();
    let other = temporary.path().join("other");
    std::fs::create_dir(&other).unwrap();
    of_a_node(&other);
    std::os::unix::fs::symlink(&other, temporary.path().join("troupe-run-link")).unwrap();
    assert_eq!(found(), Vec::<PathBuf>::new());
    drop(lock);
    assert_eq!(found(), [run.path()]);
}
