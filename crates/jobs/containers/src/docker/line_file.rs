//! Reads and replaces the small text files in which the executor remembers things across restarts. Blocking.

use std::io::{self, Write as _};
use std::path::Path;

/// Reads a file's lines. A missing file counts as empty.
pub(super) fn read(file: Option<&Path>) -> io::Result<Vec<String>> {
    match file.map(std::fs::read_to_string) {
        Some(Ok(text)) => Ok(text.lines().map(str::to_owned).collect()),
        Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(Vec::new()),
    }
}

/// Replaces the file atomically.
pub(super) fn write<'a>(file: &Path, lines: impl IntoIterator<Item = &'a String>) -> io::Result<()> {
    let beside = file.parent().unwrap_or(Path::new("."));
    let mut new = tempfile::NamedTempFile::new_in(beside)?;
    for line in lines {
        writeln!(new, "{line}")?;
    }
    new.as_file().sync_all()?;
    new.persist(file)?;
    Ok(())
}
