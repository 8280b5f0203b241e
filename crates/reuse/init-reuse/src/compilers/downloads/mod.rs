//! Keeps what package managers download, for the next run of the job (docs/adr/0091).
//!
//! A kept file never decides what is installed. A lock file, an exact version or the registry's present answer does that,
//! so no list of versions is kept, and nothing that the job has made or edited.

mod cargo;
mod go;
mod gradle;
mod maven;
mod npm;
mod pip;
mod pnpm;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};
use std::time::SystemTime;

use super::Ending;
use super::archive::{self, Files};
use super::build_cache::warn;
use super::step::{Step, digest};

const STORES: [Store; 8] = [
    cargo::CRATES,
    go::MODULES,
    maven::RELEASES,
    gradle::MODULES,
    gradle::DISTRIBUTIONS,
    npm::TARBALLS,
    pnpm::PACKAGES,
    pip::RESPONSES,
];
/// Storing a directory again takes longer than downloading a small part of it, so it must have grown by one in this many.
const GROWTH: u64 = 10;
/// Bounds the time that a job spends on searching its workspace for build files.
const MAX_SEARCHED_ENTRIES: usize = 200_000;

/// A directory in which a tool keeps its downloads.
struct Store {
    /// The tool's name in `TROUPE_COMPILER_CACHES`.
    tool: &'static str,
    /// The files by which a project shows that it may use the tool.
    project_files: &'static [&'static str],
    basis: Basis,
    directory: fn(&Step) -> Option<PathBuf>,
    /// Returns whether the project's settings would let kept files change a result.
    is_excluded: fn(&Step) -> bool,
    /// Leaves in the list only what the next job may get.
    select: fn(&Destination, &mut Files),
}

/// Why a kept file is still the right one.
enum Basis {
    /// The project's files fix it. The tool trusts what it finds, so the directory serves only while they are unchanged.
    ProjectFiles,
    /// The tool checks it against the registry or a lock file, so the directory serves any commit, and grows. A script
    /// that names one of the `programs` gets it without a project.
    CheckedByTool { programs: &'static [&'static str] },
}

/// A store's directory in this job, as the job got it.
struct Destination {
    directory: PathBuf,
    /// The text of the project's files, for [`Basis::ProjectFiles`].
    project: String,
    restored: BTreeSet<PathBuf>,
}

/// A directory that may be worth storing when the job ends.
struct Candidate {
    store: &'static Store,
    destination: Destination,
    object: String,
}

/// The directories that this job has looked for.
#[derive(Default)]
pub struct Downloads(Mutex<BTreeMap<PathBuf, Option<Candidate>>>);

impl Downloads {
    /// Fills each directory before the first step that could use it. `script` is empty for an action. Call when the
    /// command has all of its variables.
    pub fn restore(&self, command: &Command, script: &[u8], workspace: &Path) {
        let Some(step) = Step::of(command, workspace) else { return };
        let mut seen = self.0.lock().unwrap_or_else(PoisonError::into_inner);

        for (number, store) in STORES.iter().enumerate() {
            let Some(directory) = (store.directory)(&step) else { continue };
            if !seen.contains_key(&directory) && store.may_be_used(&step, script) {
                let candidate = store.restore(number, &step, &directory);
                seen.insert(directory, candidate);
            }
        }
    }

    /// After a failure, keeps only what its tool checks. Other directories count as complete once they are stored.
    pub fn keep(&self, ending: Ending) {
        for candidate in self.0.lock().unwrap_or_else(PoisonError::into_inner).values().flatten() {
            let is_checked = matches!(candidate.store.basis, Basis::CheckedByTool { .. });
            if (is_checked || ending == Ending::Succeeded)
                && let Err(error) = candidate.upload()
            {
                warn(&format!("keep {}", candidate.store.tool), &error);
            }
        }
    }
}

impl Store {
    fn may_be_used(&self, step: &Step, script: &[u8]) -> bool {
        let has_project = || !step.files_named(self.project_files).is_empty();
        step.leaves_to_init(self.tool, &[])
            && match self.basis {
                // The actions that install these tools come before any script, and may move their directories.
                Basis::ProjectFiles => !script.is_empty() && has_project(),
                Basis::CheckedByTool { programs } => names_any(script, programs) || has_project(),
            }
    }

    /// Skips a directory that is not empty, as after a snapshot or the job's own cache.
    fn restore(&'static self, number: usize, step: &Step, directory: &Path) -> Option<Candidate> {
        if archive::has_entries(directory) || (self.is_excluded)(step) {
            return None;
        }

        let project = match self.basis {
            Basis::ProjectFiles => read_all(&step.files_named(self.project_files)),
            Basis::CheckedByTool { .. } => String::new(),
        };
        let key = digest((number, &project, without_job_folders(directory, step)));
        // The inits of earlier releases keep more, under names with other endings.
        let object = format!("{}/{}/{key}.checked.tar", archive::FOLDER, self.tool);

        let place = |draft: &Path| fs::rename(draft, directory);
        let restored = archive::fetch(&object, directory, SystemTime::now(), place).unwrap_or_default();
        let is_complete = matches!(self.basis, Basis::ProjectFiles) && !restored.is_empty();
        if is_complete || !step.may_save() {
            return None;
        }

        let restored = restored.into_iter().collect();
        let destination = Destination { directory: directory.to_owned(), project, restored };
        Some(Candidate { store: self, destination, object })
    }
}

impl Candidate {
    fn upload(&self) -> io::Result<()> {
        let files = self.destination.files_worth_storing(self.store)?;
        archive::store(&self.object, &self.destination.directory, files)
    }
}

impl Destination {
    /// Returns nothing if too little is new.
    fn files_worth_storing(&self, store: &Store) -> io::Result<Files> {
        let mut files = archive::list(&self.directory)?;
        files.retain(|(_, found)| found.is_file());

        // The first check spares most jobs the selection, which reads files.
        if !self.has_grown(&files) {
            return Ok(Files::new());
        }
        let files = self.select_what_fits(store, files);
        Ok(if self.has_grown(&files) { files } else { Files::new() })
    }

    fn select_what_fits(&self, store: &Store, mut files: Files) -> Files {
        let mut selected = files.clone();
        (store.select)(self, &mut selected);
        let excess: BTreeSet<_> =
            archive::take_excess(&mut selected).into_iter().map(|(path, _)| path).collect();
        if excess.is_empty() {
            return selected;
        }

        // The second selection drops the files that refer to the excess.
        files.retain(|(path, _)| !excess.contains(path));
        (store.select)(self, &mut files);
        files
    }

    fn has_grown(&self, files: &Files) -> bool {
        let new = files.iter().filter(|(path, _)| !self.restored.contains(path));
        let new_bytes: u64 = new.map(|(_, found)| found.len()).sum();
        new_bytes * GROWTH > archive::size(files)
    }

    /// A file that cannot be read counts as empty.
    fn read(&self, path: &Path) -> String {
        read_all(&[self.directory.join(path)])
    }

    fn starts_with(&self, path: &Path, start: &[u8]) -> bool {
        let file = File::open(self.directory.join(path));
        file.is_ok_and(|file| BufReader::new(file).fill_buf().is_ok_and(|bytes| bytes.starts_with(start)))
    }

    fn sha1(&self, path: &Path) -> Option<String> {
        use sha1::Digest;

        let mut hash = sha1::Sha1::new();
        self.read_in_pieces(path, |piece| hash.update(piece)).ok()?;
        Some(hex::encode(hash.finalize()))
    }

    fn sha2<D: sha2::Digest>(&self, path: &Path) -> Option<String> {
        let mut hash = D::new();
        self.read_in_pieces(path, |piece| hash.update(piece)).ok()?;
        Some(hex::encode(hash.finalize()))
    }

    fn read_in_pieces(&self, path: &Path, mut take: impl FnMut(&[u8])) -> io::Result<()> {
        let mut file = BufReader::with_capacity(64 * 1024, File::open(self.directory.join(path))?);
        loop {
            let piece = file.fill_buf()?;
            if piece.is_empty() {
                return Ok(());
            }
            take(piece);
            let count = piece.len();
            file.consume(count);
        }
    }
}

fn names_any(script: &[u8], programs: &[&str]) -> bool {
    let mut words = script.split(|byte| !byte.is_ascii_alphanumeric());
    words.any(|word| programs.iter().any(|program| program.as_bytes() == word))
}

/// A step may move a tool's directory. The job then has two, which must not share an object.
fn without_job_folders<'a>(directory: &'a Path, step: &Step) -> &'a Path {
    let in_job = directory.strip_prefix(&step.temp).or_else(|_| directory.strip_prefix(&step.workspace));
    in_job.unwrap_or(directory)
}

fn read_all(paths: &[PathBuf]) -> String {
    let contents: Vec<_> = paths.iter().filter_map(|path| fs::read(path).ok()).collect();
    String::from_utf8_lossy(&contents.join(&b'\n')).into_owned()
}

fn has_ending(path: &Path, endings: &[&str]) -> bool {
    endings.iter().any(|ending| path.as_os_str().as_encoded_bytes().ends_with(ending.as_bytes()))
}

/// Returns whether a file with one of the endings, at any depth, has a text that `matches`. A workspace that is too large
/// to search may have one.
fn may_have_build_file(workspace: &Path, endings: &[&str], matches: fn(&str) -> bool) -> bool {
    let mut left = vec![workspace.to_owned()];
    let mut count = 0;
    while let Some(directory) = left.pop() {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            let path = entry.path();
            count += 1;
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                left.extend((!path.ends_with(".git") && !path.ends_with("node_modules")).then_some(path));
            } else if count > MAX_SEARCHED_ENTRIES
                || has_ending(&path, endings) && matches(&read_all(&[path]))
            {
                return true;
            }
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the sorted paths that a job would store if it had left these files.
    pub(super) fn kept(
        store: &Store,
        project: &str,
        restored: &[&str],
        files: &[(&str, &[u8])],
    ) -> Vec<String> {
        let directory = write_files(files);
        kept_in(directory.path(), store, project, restored)
    }

    pub(super) fn kept_in(directory: &Path, store: &Store, project: &str, restored: &[&str]) -> Vec<String> {
        let restored = restored.iter().map(PathBuf::from).collect();
        let destination =
            Destination { directory: directory.to_owned(), project: project.to_owned(), restored };
        let files = destination.files_worth_storing(store).unwrap();
        let mut paths: Vec<_> = files.iter().map(|(path, _)| path.display().to_string()).collect();
        paths.sort();
        paths
    }

    pub(super) fn write_files(files: &[(&str, &[u8])]) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        for (path, content) in files {
            let path = directory.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        }
        directory
    }

    #[test]
    fn directory_is_stored_again_only_after_it_has_grown() {
        let store =
            Store { select: |_, files| files.retain(|(path, _)| !path.ends_with("list")), ..npm::TARBALLS };
        let stored = |new: (&str, &[u8])| kept(&store, "", &["old"], &[("old", &[0; 100]), new]);

        assert!(stored(("list", &[0; 100])).is_empty());
        assert!(stored(("small", &[0; 5])).is_empty());
        assert_eq!(stored(("large", &[0; 20])), ["large", "old"]);
    }

    #[test]
    fn program_is_named_only_by_a_whole_word() {
        assert!(names_any(b"venv/bin/pip3.12 install a", &["pip", "pip3"]));
        assert!(!names_any(b"set -o pipefail", &["pip", "pip3"]));
    }

    #[test]
    fn build_file_is_found_at_any_depth() {
        let workspace = write_files(&[("a/b/c/pom.xml", b"deep"), ("node_modules/a/pom.xml", b"foreign")]);

        assert!(may_have_build_file(workspace.path(), &["/pom.xml"], |text| text == "deep"));
        assert!(!may_have_build_file(workspace.path(), &["/pom.xml"], |text| text == "foreign"));
    }
}
