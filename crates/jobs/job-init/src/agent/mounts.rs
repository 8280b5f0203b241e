//! Unmounts what a job has left mounted. Removing its directory would otherwise erase files that are not the job's.

use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// Fails if anything stays mounted below the directory.
pub fn unmount_below(directory: &Path) -> io::Result<()> {
    let below = || Ok::<_, io::Error>(mount_points()?.into_iter().filter(|at| at.starts_with(directory)));
    if cfg!(target_os = "linux") {
        // Unmounting a part of a recursive bind mount would also unmount its original.
        below()?.for_each(|at| run(&["mount", "--make-rprivate"], &at));
    }
    below()?.rev().for_each(|at| run(&["umount", if cfg!(target_os = "linux") { "-l" } else { "-f" }], &at));
    below()?.next().map_or(Ok(()), |at| Err(io::Error::other(format!("cannot unmount {}", at.display()))))
}

/// Returns true also if the mounts cannot be listed.
pub fn may_have_mounts(directory: &Path) -> bool {
    mount_points().map_or(true, |all| all.iter().any(|at| at.starts_with(directory)))
}

/// A failure shows in the next list.
fn run(words: &[&str], path: &Path) {
    let succeeds = |command: &mut Command| command.arg(path).output().is_ok_and(|done| done.status.success());
    if !succeeds(Command::new(words[0]).args(&words[1..])) {
        succeeds(Command::new("sudo").arg("-n").args(words));
    }
}

/// Returns them in the order in which they were mounted.
fn mount_points() -> io::Result<Vec<PathBuf>> {
    if cfg!(target_os = "linux") {
        let table = std::fs::read("/proc/self/mounts")?;
        let escapes = [(r"\040", " "), (r"\011", "\t"), (r"\012", "\n"), (r"\134", r"\")];
        let unescape =
            |path: &str| escapes.iter().fold(path.to_owned(), |path, (from, to)| path.replace(from, to));
        let point = |line: &str| Some(unescape(line.split(' ').nth(1)?).into());
        return Ok(String::from_utf8_lossy(&table).lines().filter_map(point).collect());
    }
    // Each line is `SOURCE on PATH (OPTIONS)`.
    let Output { status, stdout: table, .. } = Command::new("/sbin/mount").output()?;
    if !status.success() {
        return Err(io::Error::other(format!("cannot list the mounts: {status}")));
    }
    let point = |line: &str| Some(line.split_once(" on ")?.1.rsplit_once(" (")?.0.into());
    Ok(String::from_utf8_lossy(&table).lines().filter_map(point).collect())
}
