//! The files of the repository. Only this module accesses a disk.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

/// A text file of the repository.
#[derive(Debug, Clone)]
pub struct File {
    /// Path relative to the root, separated by `/`.
    pub path: String,
    pub text: String,
}

impl File {
    #[cfg(test)]
    pub(crate) fn sample(path: &str, text: &str) -> Self {
        Self { path: path.to_owned(), text: text.to_owned() }
    }

    /// Returns the folder of the file's crate (`node`, `tests/chaos`), or "" if it belongs to none.
    pub fn krate(&self) -> &str {
        let parts: Vec<_> = self.path.match_indices('/').map(|(at, _)| at).collect();
        let depth = match self.path.split('/').next() {
            Some("crates") => 2,
            Some("tests") => 1,
            _ => 0,
        };
        parts.get(depth).map_or("", |&at| &self.path[..at])
    }

    pub fn is_rust(&self) -> bool {
        self.path.ends_with(".rs")
    }

    /// Whether the file contains only tests: a module called `tests`, or a file in a crate's `tests`,
    /// `benches` or `examples` folder.
    pub fn is_test_code(&self) -> bool {
        let inside = self.path[self.krate().len()..].trim_start_matches('/');
        inside.starts_with("tests/")
            || inside.starts_with("benches/")
            || inside.starts_with("examples/")
            || inside.ends_with("/tests.rs")
            || inside.contains("/tests/")
    }
}

/// Returns the root of the repository.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).map(Path::to_path_buf).unwrap_or_default()
}

/// Returns all files except those that `.gitignore` excludes. New files are included before they are
/// added to git.
pub fn files() -> io::Result<Vec<File>> {
    let root = root();
    let listed = Command::new("git")
        .args(["ls-files", "-z", "--cached", "--others", "--exclude-standard"])
        .current_dir(&root)
        .output()?;
    if !listed.status.success() {
        let words = String::from_utf8_lossy(&listed.stderr).into_owned();
        return Err(io::Error::other(format!("git ls-files failed in {}: {words}", root.display())));
    }
    let mut files = Vec::new();
    for path in String::from_utf8_lossy(&listed.stdout).split('\0').filter(|p| !p.is_empty()) {
        let bytes = match fs::read(root.join(path)) {
            Ok(bytes) => bytes,
            Err(e) if e.kind() == io::ErrorKind::NotFound => continue,
            Err(e) => return Err(io::Error::other(format!("reading {path}: {e}"))),
        };
        // Binary files have no text to check, but documents link to them.
        files.push(File { path: path.to_owned(), text: String::from_utf8(bytes).unwrap_or_default() });
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_belongs_to_its_crate() {
        let krate = |path| File::sample(path, "").krate().to_owned();
        assert_eq!(krate("crates/state/domain/src/ids.rs"), "crates/state/domain");
        assert_eq!(krate("tests/chaos/src/lib.rs"), "tests/chaos");
        assert_eq!(krate("README.md"), "");
    }

    #[test]
    fn test_code_is_recognized() {
        let is_test = |path| File::sample(path, "").is_test_code();
        assert!(is_test("crates/state/domain/tests/simulation.rs"));
        assert!(is_test("crates/state/domain/src/queue/tests.rs"));
        assert!(is_test("tests/tidy/tests/tree.rs"));
        assert!(!is_test("crates/state/domain/src/queue.rs"));
        assert!(!is_test("tests/chaos/src/oracle.rs"));
    }

    #[test]
    fn this_very_file_is_listed() {
        let files = files().unwrap();
        assert!(
            files.iter().any(|f| f.path == "tests/tidy/src/tree.rs" && f.text.contains("this_very_file"))
        );
    }
}
