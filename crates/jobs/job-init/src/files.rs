//! The command files through which a step sets outputs, variables and other state, such as `GITHUB_OUTPUT`.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use init_system::sys;
use job_protocol::wire::{COMMAND_FILES, FrameKind, MAX_CHUNK, MAX_FILE, command_file_variables};

use crate::declared_artifacts::DeclaredArtifacts;
use crate::spool::Spool;

const ARTIFACTS: &str = "artifacts";
const ARTIFACTS_LIST: &str = "artifacts-list";

/// The command files of one order.
pub struct StepFiles {
    directory: PathBuf,
}

impl StepFiles {
    /// Creates empty files that any user can write, and the list of the artifacts declared so far.
    pub fn create(control: &Path, order: u32, declared: &DeclaredArtifacts) -> io::Result<Self> {
        let directory = control.join(format!("files-{order}"));
        fs::create_dir_all(&directory)?;
        for name in COMMAND_FILES.map(|(name, _)| name).into_iter().chain([ARTIFACTS, ARTIFACTS_LIST]) {
            let path = directory.join(name);
            File::create(&path)?;
            sys::set_mode(&path, 0o666)?;
        }
        fs::write(directory.join(ARTIFACTS_LIST), declared.to_json())?;
        Ok(Self { directory })
    }

    /// The environment variables with the files' paths.
    pub fn variables(&self, env: &[(String, String)]) -> impl Iterator<Item = (String, PathBuf)> {
        let mut all = command_file_variables(env);
        for (variable, file) in [("GITHUB_ARTIFACTS", ARTIFACTS), ("GITHUB_ARTIFACTS_LIST", ARTIFACTS_LIST)] {
            // Older workflows may use these names for something of their own.
            if env.iter().all(|(name, _)| name != variable) {
                all.push((variable.to_owned(), file));
            }
        }
        all.into_iter().map(|(variable, name)| (variable, self.directory.join(name)))
    }

    /// Returns what the step wrote to `GITHUB_ARTIFACTS`. None if that is too large or unreadable.
    pub fn read_artifacts(&self) -> Option<Vec<u8>> {
        read(&self.directory.join(ARTIFACTS))
    }

    /// Copies the files' content to the spool and removes them. Returns a bit mask of the files that were too
    /// large or unreadable.
    pub fn write_to_spool(self, spool: &Spool, step: u16) -> io::Result<u8> {
        let mut bad = 0;
        for (file, (name, _)) in COMMAND_FILES.iter().enumerate() {
            match read(&self.directory.join(name)) {
                Some(bytes) => {
                    for piece in bytes.chunks(MAX_CHUNK) {
                        spool.append(step, FrameKind::File { file: file as u8, bytes: piece.to_vec() })?;
                    }
                }
                None => bad |= 1 << file,
            }
        }
        // Anything that cannot be removed is removed with the job.
        let _kept = fs::remove_dir_all(&self.directory);
        Ok(bad)
    }
}

/// Reads one command file. A missing file counts as empty. Returns `None` if the file is too large,
/// unreadable or not a regular file.
fn read(path: &Path) -> Option<Vec<u8>> {
    let file = match sys::open_without_waiting(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Some(Vec::new()),
        opened => opened.ok()?,
    };
    let mut bytes = Vec::new();
    if !file.metadata().ok()?.is_file() {
        return None;
    }
    file.take(MAX_FILE as u64 + 1).read_to_end(&mut bytes).ok()?;
    (bytes.len() <= MAX_FILE).then_some(bytes)
}
