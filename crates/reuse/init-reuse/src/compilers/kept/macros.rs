//! Finds what procedural macros may have read during a call of `rustc`, which lists only what they tell it.
//!
//! A trace shows the files. No trace shows variables, so all of them count, except those that differ in every run:
//! these count if a macro or a source mentions them.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use job_protocol::trace::{self, Access, Record};

use super::elf;
use crate::compilers::step::digest;
use crate::tracer::watch::Observer;

/// A variable differs in every run if its name has one of these parts.
const RUN_VARIABLES: [&str; 14] = [
    "ACTIONS_",
    "CCACHE_",
    "CI_",
    "FORGEJO_",
    "GITEA_",
    "GITHUB_",
    "RUNNER_",
    "TROUPE_",
    "_TOKEN",
    "DOCKER_HOST",
    "HOSTNAME",
    "MAKEFLAGS",
    "SSH_A",
    "TRACEPARENT",
];
/// With these symbols of the C library, a macro lists all variables, asks the clock, the network or the machine, or
/// starts a program.
const UNCOVERED_SYMBOLS: [&str; 14] = [
    "environ",
    "__environ",
    "clock_gettime",
    "gettimeofday",
    "time",
    "socket",
    "gethostname",
    "uname",
    "fork",
    "vfork",
    "posix_spawn",
    "posix_spawnp",
    "popen",
    "system",
];
/// Stands for any of those symbols in a note about a library.
const UNCOVERED: &str = "uncovered";
/// The compiler asks these for its memory and processors.
const KERNEL_FOLDERS: [&str; 3] = ["/proc", "/sys", "/dev"];
/// In a call's folder: the paths, in the format of a trace, and the mentioned parts of [`RUN_VARIABLES`].
const PATHS_FILE: &str = "macro-paths";
const VARIABLES_FILE: &str = "macro-variables";

/// What the compiler has used since it has loaded its first macro.
#[derive(Default)]
pub(in crate::compilers) struct MacroTrace {
    /// Where Cargo has the crates and outputs, without links. The call's key covers those.
    crate_folders: Vec<PathBuf>,
    /// A part of the name of each output, which may be a macro too.
    suffix: String,
    libraries: BTreeSet<PathBuf>,
    /// Those that have loaded a macro. The others are linkers.
    processes: BTreeSet<i32>,
    /// Each with its state before the first use.
    paths: BTreeMap<(Access, PathBuf), String>,
    has_gaps: bool,
}

impl Observer for MacroTrace {
    fn observe(&mut self, process: i32, access: Access, path: &Path) {
        let is_crate = self.crate_folders.iter().any(|folder| path.starts_with(folder));
        let ending = path.extension().unwrap_or_default();
        let is_macro = is_crate && ending == "so" && !path.to_string_lossy().contains(&self.suffix);
        if access == Access::Untraceable || path.starts_with("/proc") && path.ends_with("environ") {
            self.has_gaps = true;
        } else if is_macro && access == Access::Read {
            self.libraries.insert(path.to_owned());
            self.processes.insert(process);
        } else if self.processes.contains(&process)
            && !(is_crate || ending == "rlib" || ending == "rmeta")
            && !KERNEL_FOLDERS.iter().any(|folder| path.starts_with(folder))
        {
            self.paths.entry((access, path.to_owned())).or_insert_with(|| state(access, path));
        }
    }
}

impl MacroTrace {
    pub(super) fn new(crate_folders: &[PathBuf], suffix: &str) -> Self {
        let crate_folders = crate_folders.iter().filter_map(|folder| folder.canonicalize().ok()).collect();
        Self { crate_folders, suffix: suffix.to_owned(), ..Self::default() }
    }

    /// Writes the inputs into the call's `folder`. Returns false if no list of inputs can stand for the macros.
    pub(super) fn save(&self, folder: &Path, sources: &[PathBuf], temp: &Path) -> io::Result<bool> {
        // A replay would leave out what a macro writes.
        let has_written = self.paths.iter().any(|((access, path), before)| state(*access, path) != *before);
        if self.has_gaps || has_written {
            return Ok(false);
        }
        if self.libraries.is_empty() {
            return Ok(true);
        }

        let mut mentioned = BTreeSet::new();
        for library in &self.libraries {
            let found = search_library(library, temp)?;
            if found.lines().any(|line| line == UNCOVERED) {
                return Ok(false);
            }
            mentioned.extend(find_run_variables(found.as_bytes()));
        }
        let read = self.paths.keys().filter(|(access, _)| *access == Access::Read).map(|(_, path)| path);
        for file in read.chain(sources).filter(|path| path.is_file()) {
            mentioned.extend(find_run_variables(&fs::read(file)?));
        }

        let paths: Vec<u8> = self
            .paths
            .keys()
            .flat_map(|(access, path)| trace::encode(Record::Access(*access, path)))
            .collect();
        let mentioned: Vec<&str> = mentioned.into_iter().collect();
        fs::write(folder.join(PATHS_FILE), paths)?;
        fs::write(folder.join(VARIABLES_FILE), mentioned.join("\n"))?;
        Ok(true)
    }
}

/// Returns a digest of the saved inputs as they are now. None for a call without macros.
pub(super) fn checksum(folder: &Path) -> io::Result<Option<String>> {
    if !folder.join(PATHS_FILE).exists() {
        return Ok(None);
    }
    let paths = fs::read(folder.join(PATHS_FILE))?;
    let mut states = Vec::new();
    for record in trace::decode(&paths) {
        let Record::Access(access, path) = record else { return Err(io::ErrorKind::InvalidData.into()) };
        states.push(state(access, path));
    }

    let mentioned = fs::read_to_string(folder.join(VARIABLES_FILE))?;
    let counts = |name: &str| {
        let is_in_name = |part: &str| name.contains(part);
        !RUN_VARIABLES.into_iter().any(is_in_name) || mentioned.lines().any(is_in_name)
    };
    let variables: BTreeMap<_, _> =
        env::vars_os().filter(|(name, _)| counts(&name.to_string_lossy())).collect();
    Ok(Some(digest((states, variables))))
}

/// Returns a digest of what an access to a path finds.
fn state(access: Access, path: &Path) -> String {
    match path.symlink_metadata() {
        Err(error) => digest(error.kind()),
        Ok(found) if found.is_symlink() => digest(fs::read_link(path).ok()),
        Ok(found) if found.is_file() => {
            let content = (access == Access::Read).then(|| fs::read(path).ok());
            digest((found.mode(), found.len(), content))
        }
        Ok(found) => digest((found.mode(), (access == Access::Listed).then(|| entries(path)))),
    }
}

fn entries(directory: &Path) -> BTreeMap<PathBuf, Option<bool>> {
    let all = fs::read_dir(directory).into_iter().flatten().flatten();
    all.map(|entry| (entry.path(), entry.file_type().ok().map(|kind| kind.is_dir()))).collect()
}

/// Returns a line for each part of a variable that a macro's library mentions, and [`UNCOVERED`] if that applies. The
/// answer is noted in `temp`, because hundreds of calls load the same megabytes.
fn search_library(library: &Path, temp: &Path) -> io::Result<String> {
    let file = library.metadata()?;
    let note = temp.join(format!("troupe-macro-{}", digest((library, file.ino(), file.modified()?))));
    if let Ok(noted) = fs::read_to_string(&note) {
        return Ok(noted);
    }

    let content = fs::read(library)?;
    let mut lines = find_run_variables(&content);
    let is_covered = |symbols: Vec<&str>| !symbols.iter().any(|symbol| is_uncovered(library, symbol));
    if !elf::dynamic_symbols(&content).is_some_and(is_covered) {
        lines.push(UNCOVERED);
    }

    let found = lines.join("\n");
    let draft = note.with_extension(std::process::id().to_string());
    fs::write(&draft, &found)?;
    fs::rename(draft, note).map(|()| found)
}

/// Many crates depend on `rustversion`. It asks the clock only for the text of an error, and a failed call is not kept.
fn is_uncovered(library: &Path, symbol: &str) -> bool {
    let name = library.file_name().unwrap_or_default().to_string_lossy();
    UNCOVERED_SYMBOLS.contains(&symbol) && !(symbol == "clock_gettime" && name.starts_with("librustversion-"))
}

fn find_run_variables(content: &[u8]) -> Vec<&'static str> {
    let text = String::from_utf8_lossy(content);
    RUN_VARIABLES.into_iter().filter(|part| text.contains(part)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_rustversion_may_ask_the_clock() {
        let rustversion = Path::new("deps/librustversion-1a.so");

        assert!(!is_uncovered(rustversion, "clock_gettime"));
        assert!(is_uncovered(rustversion, "socket"));
        assert!(is_uncovered(Path::new("deps/librustversion_date-1a.so"), "clock_gettime"));
    }
}
