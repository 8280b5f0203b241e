//! Finds scripts that would act differently in a job than in the run that builds its snapshot, which lacks the token and
//! the variables that name a run. No trace shows which variables a program reads, so the scripts' text is searched.

use std::fs::File;
use std::io::Read;
use std::os::fd::AsFd;
use std::path::Path;

use rustix::fs::OFlags;
use safe_fs::Folder;

use super::error::Obstacle;

/// Larger files are data, such as lock files and archives.
const MAX_SCRIPT_BYTES: u64 = 4 << 20;

/// Checks a file that the set-up has read. `path` is relative to the workspace. Blocking.
pub fn check(workspace: &Folder, path: &Path, token_variables: &[String]) -> Result<(), Obstacle> {
    let mut text = Vec::new();
    let read = workspace
        .open()
        .and_then(|root| safe_fs::open_beneath(root.as_fd(), path, OFlags::RDONLY | OFlags::NONBLOCK))
        .and_then(|file| File::from(file).take(MAX_SCRIPT_BYTES).read_to_end(&mut text));
    // What cannot be read is a link or a folder, and the trace names the file behind it too.
    match read.ok().and_then(|_| named_variable(&text, token_variables)) {
        Some(variable) => Err(Obstacle::NamesRun { file: path.to_owned(), variable: variable.to_owned() }),
        None => Ok(()),
    }
}

pub fn named_variable<'a>(text: &'a [u8], token_variables: &[String]) -> Option<&'a str> {
    let words = text.split(|byte| !byte.is_ascii_alphanumeric() && *byte != b'_');
    let is_missing =
        |word: &&str| workflow::setup::names_run(word) || token_variables.iter().any(|name| name == word);
    words.filter_map(|word| std::str::from_utf8(word).ok()).find(is_missing)
}
