//! Keeps what Go and Cargo compile in one directory each, for the next run of the job (docs/adr/0091).
//!
//! Cargo's directory is restored by its wrapper, which is another process than the init. So each directory has a
//! note in the control directory. Its lines are the tool, the object, the directory, the base, and then the restored
//! files.

pub(super) mod cargo;
mod elf;
pub(super) mod go;
mod go_outputs;
mod macros;

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use super::build_cache::{BuildCache, warn};
use super::step::{Step, digest};
use super::{Ending, archive};

const NOTE_PREFIX: &str = "kept-directory-";
/// The age of all restored files. Go renews the time of a file that it uses only if that is over an hour old.
const RESTORED_AGE: Duration = Duration::from_secs(2 * 3600);
/// A directory is stored again once one in this many bytes is new. Storing costs more than compiling a little again.
const NEW_SHARE: u64 = 5;

struct KeptDirectory<'a> {
    /// The name in `TROUPE_COMPILER_CACHES`.
    tool: &'static str,
    path: &'a Path,
    /// The job's own cache, whose files need not be kept. Empty if there is none.
    base: &'a Path,
    /// A digest of what the tool's own keys omit.
    key: String,
}

impl KeptDirectory<'_> {
    /// Does nothing if another process has begun to restore the directory. `place` gets the unpacked copy.
    fn restore(
        &self,
        step: &Step,
        control: &Path,
        place: impl Fn(&Path) -> io::Result<()>,
    ) -> io::Result<()> {
        let fetch = || archive::fetch(&self.object(), self.path, SystemTime::now() - RESTORED_AGE, place);
        self.write_note(step, control, || fetch().unwrap_or_default())
    }

    /// Has the directory stored when the job ends, but restores nothing.
    fn keep(&self, step: &Step, control: &Path) -> io::Result<()> {
        self.write_note(step, control, Vec::new)
    }

    fn is_stored(&self) -> bool {
        BuildCache::from_environment().has(&self.object())
    }

    fn object(&self) -> String {
        format!("{}/{}/{}", archive::FOLDER, self.tool, self.key)
    }

    /// Only the process that creates the note calls `restore`.
    fn write_note(
        &self,
        step: &Step,
        control: &Path,
        restore: impl FnOnce() -> Vec<PathBuf>,
    ) -> io::Result<()> {
        let mut note = match File::create_new(note_path(control, self.tool, self.path)) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(()),
            created => created?,
        };
        let restored = restore();
        if !step.may_save() {
            return Ok(());
        }
        let paths = [self.path, self.base].into_iter().chain(restored.iter().map(PathBuf::as_path));
        let paths = Vec::from_iter(paths.map(Path::to_string_lossy)).join("\n");
        writeln!(note, "{}\n{}\n{paths}", self.tool, self.object())
    }
}

fn note_path(control: &Path, tool: &str, directory: &Path) -> PathBuf {
    control.join(format!("{NOTE_PREFIX}{}", digest((tool, directory))))
}

/// Leaves a file that exists as it is.
fn link_or_copy(from: &Path, to: &Path) -> io::Result<()> {
    match fs::hard_link(from, to) {
        Err(_) if to.exists() => Ok(()),
        Err(_) => fs::copy(from, to).map(drop),
        linked => linked,
    }
}

fn is_kept(control: &Path, tool: &str, directory: &Path) -> bool {
    note_path(control, tool, directory).exists()
}

fn forget(control: &Path, tool: &str, directory: &Path) -> io::Result<()> {
    match fs::remove_file(note_path(control, tool, directory)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// A tool that was stopped does no harm: Go writes an action after its output, and Cargo's wrapper its checksum last.
pub fn store_all(control: &Path, ending: Ending) {
    for entry in fs::read_dir(control).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(NOTE_PREFIX)
            && let Err(error) = store(&entry.path(), ending)
        {
            warn("keep a compiler's directory", &error);
        }
    }
}

fn store(note: &Path, ending: Ending) -> io::Result<()> {
    let text = fs::read_to_string(note)?;
    let lines = Vec::from_iter(text.lines());
    let [tool, object, directory, base, ref restored @ ..] = lines[..] else { return Ok(()) };
    let directory = Path::new(directory);
    let used_since = note.metadata()?.modified()? - RESTORED_AGE / 2;
    let kept_since = match ending {
        Ending::Succeeded => used_since,
        // Most runs store a fallback only if there is none, so it must be complete.
        Ending::Failed if tool == go::FALLBACK => return Ok(()),
        // The steps that did not run may need the rest.
        Ending::Failed => SystemTime::UNIX_EPOCH,
    };

    let mut files = match tool {
        cargo::TOOL => cargo::select(directory, kept_since)?,
        _ => go::select(directory, kept_since)?,
    };
    files.retain(|(path, _)| base.is_empty() || !Path::new(base).join(path).exists());
    let mut restored: HashSet<&Path> = restored.iter().map(Path::new).collect();
    if tool == cargo::TOOL {
        let recorded = cargo::recorded_calls(&files, used_since);
        restored.retain(|path| !path.ancestors().any(|folder| recorded.contains(folder)));
    }
    let new = Vec::from_iter(files.iter().filter(|(path, _)| !restored.contains(path.as_path())).cloned());
    if archive::size(&new) < archive::size(&files) / NEW_SHARE {
        return Ok(());
    }
    archive::store(object, directory, files)
}
