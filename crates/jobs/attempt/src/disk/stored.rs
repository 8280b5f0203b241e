//! Stores the values that an attempt started with. A restarted node must use the same values, because the
//! sequence of steps can depend on them. All functions block.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Files in the attempt's directory, where the job cannot write. They hold the `vars` context and the forge
/// token.
pub const VARIABLES: &str = "variables.json";
pub(crate) const TOKEN: &str = "token.json";
/// All forge tokens that the job has got, and the checkouts that may hold one.
pub(crate) const RENEWED_TOKENS: &str = "tokens.json";
pub(crate) const GIT_LOGINS: &str = "git-logins.json";
/// Whether the job's scripts ask about runs.
pub(crate) const READS_RUNS: &str = "reads-runs.json";
/// The network rules that are in force, and what the guard has seen so far.
pub(crate) const NETWORK_RULES: &str = "network-rules.json";
pub(crate) const NETWORK_PROGRESS: &str = "network-progress.json";

/// Reads a stored value. Returns `None` if the file does not exist.
pub fn read<T: DeserializeOwned>(attempt: &Path, file: &str) -> io::Result<Option<T>> {
    match fs::read(attempt.join(file)) {
        Ok(bytes) => serde_json::from_slice(&bytes).map(Some).map_err(io::Error::other),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Stores a value atomically, in a file that only this process's user can read.
pub fn write<T: Serialize>(attempt: &Path, file: &str, value: &T) -> io::Result<()> {
    let new = write_temporary(attempt, value)?;
    new.as_file().sync_data()?;
    new.persist(attempt.join(file))?;
    Ok(())
}

/// Like [`write()`], for a value that matters only while the attempt's containers run. A power failure ends them too.
pub(crate) fn write_unsynced<T: Serialize>(attempt: &Path, file: &str, value: &T) -> io::Result<()> {
    write_temporary(attempt, value)?.persist(attempt.join(file))?;
    Ok(())
}

fn write_temporary<T: Serialize>(attempt: &Path, value: &T) -> io::Result<tempfile::NamedTempFile> {
    let mut new = tempfile::NamedTempFile::new_in(attempt)?;
    new.write_all(&serde_json::to_vec(value)?)?;
    Ok(new)
}

/// Returns the stored value. If there is none, stores and returns `now`.
pub fn read_or_write<T: Serialize + DeserializeOwned>(attempt: &Path, file: &str, now: T) -> io::Result<T> {
    if let Some(stored) = read(attempt, file)? {
        return Ok(stored);
    }
    write(attempt, file, &now)?;
    Ok(now)
}
