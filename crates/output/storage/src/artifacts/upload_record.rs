//! Records the blobs that a running attempt has uploaded, in a file in the attempt's directory. Nothing else
//! refers to them until the attempt's result is reported, so the reaper would otherwise delete them.
//! Blocking.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write};
use std::path::Path;

use domain::Artifact;

use super::Error;

/// The file's name in the attempt's directory, where the job cannot write.
pub const FILE: &str = "uploaded";

pub fn record_uploads(attempt: &Path, uploads: &[Artifact]) -> Result<(), Error> {
    let path = attempt.join(FILE);
    let io = |source| Error::Io { path: path.display().to_string(), action: "write", source };
    let lines: String = uploads.iter().map(|artifact| hex::encode(artifact.digest) + "\n").collect();
    let mut file = fs::OpenOptions::new().append(true).create(true).open(&path).map_err(io)?;
    file.write_all(lines.as_bytes()).map_err(io)?;
    file.sync_data().map_err(io)
}

/// Returns the blob digests recorded by all attempts in the directory `attempts`.
pub fn recorded_uploads(attempts: &Path) -> io::Result<BTreeSet<[u8; 32]>> {
    let entries = match fs::read_dir(attempts) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeSet::new()),
        entries => entries?,
    };
    let mut found = BTreeSet::new();
    for entry in entries {
        let text = match fs::read_to_string(entry?.path().join(FILE)) {
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
                continue;
            }
            text => text?,
        };
        let mut digest = [0; 32];
        // Skip invalid lines. A crash can truncate the last line, but then that upload never completed.
        found.extend(
            text.lines().filter_map(|line| hex::decode_to_slice(line, &mut digest).ok().map(|()| digest)),
        );
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uploaded_blobs_are_remembered_for_all_attempts() -> Result<(), Box<dyn std::error::Error>> {
        let dir = tempfile::tempdir()?;
        assert!(recorded_uploads(&dir.path().join("none"))?.is_empty());
        fs::create_dir_all(dir.path().join("a"))?;
        fs::create_dir_all(dir.path().join("b"))?;
        fs::write(dir.path().join("stray"), "")?;
        let uploads = |n| Artifact { name: "x".to_owned(), path: "y".to_owned(), size: 1, digest: [n; 32] };
        record_uploads(&dir.path().join("a"), &[uploads(1), uploads(2)])?;
        record_uploads(&dir.path().join("a"), &[uploads(3)])?;
        fs::OpenOptions::new().append(true).open(dir.path().join("a").join(FILE))?.write_all(b"0404")?;
        assert_eq!(recorded_uploads(dir.path())?, BTreeSet::from([[1; 32], [2; 32], [3; 32]]));
        Ok(())
    }
}
