//! Searches the scripts that a step opens for words that may name a variable of the run. No call shows which variables a
//! program reads, and a script may be gone when the step ends.

use std::collections::{BTreeSet, HashMap};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use job_protocol::trace;

/// Larger files are data.
const MAX_SCRIPT_BYTES: u64 = 32 << 20;
/// A file with a zero byte among these first ones is no text.
const HEAD_BYTES: u64 = 512;

/// The device, inode, size and time of change of a file.
type Version = (u64, u64, u64, i64, i64);

#[derive(Default)]
pub(super) struct Words(HashMap<Version, BTreeSet<String>>);

impl Words {
    pub(super) fn of_file(&mut self, path: &Path) -> Option<&BTreeSet<String>> {
        let path = source_of_bytecode(path).unwrap_or_else(|| path.to_owned());
        // The kernel's files have no size, and reading one may have effects.
        let file = fs::metadata(&path).ok().filter(|file| file.is_file() && file.len() > 0)?;
        let version = (file.dev(), file.ino(), file.len(), file.ctime(), file.ctime_nsec());
        // The step cannot read a file that its tracer cannot.
        Some(self.0.entry(version).or_insert_with(|| search(&path).unwrap_or_default()))
    }
}

/// Python opens `__pycache__/a.cpython-312.pyc` in place of `a.py`.
fn source_of_bytecode(path: &Path) -> Option<PathBuf> {
    let folder = path.parent().filter(|folder| folder.ends_with("__pycache__"))?.parent()?;
    let (module, _) = path.file_name()?.to_str()?.split_once('.')?;
    Some(folder.join(format!("{module}.py")))
}

fn search(path: &Path) -> io::Result<BTreeSet<String>> {
    let file = File::open(path)?;
    let mut text = Vec::new();
    (&file).take(HEAD_BYTES).read_to_end(&mut text)?;
    if text.contains(&0) {
        return Ok(BTreeSet::new());
    }

    file.take(MAX_SCRIPT_BYTES).read_to_end(&mut text)?;
    let words = text.split(|byte| !byte.is_ascii_alphanumeric() && *byte != b'_');
    let found = words.filter(|word| trace::may_name_variable(word));
    Ok(found.map(|word| String::from_utf8_lossy(word).into_owned()).collect())
}
