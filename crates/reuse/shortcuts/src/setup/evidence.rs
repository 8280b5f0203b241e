//! Judges the trace of a set-up: does its result follow from what a snapshot's key holds? Pure.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use git::Listing;
use job_protocol::trace::{ASKS_FOR_EVENT, Access};
use workflow::setup::{Fixedness, LockFile, Process, names_run};

use super::error::Obstacle;
use super::programs::{self, Program};
use super::tracked::TrackedInputs;
use crate::resolutions::Resolver;

/// Looking up a name uses these: 53 for the question, and the others to learn a route, which sends nothing.
const LOOKUP_PORTS: [u16; 3] = [53, 0, 65535];
/// With these, a compiler builds for the processor that it runs on.
const NATIVE_OPTIONS: [&str; 4] = ["-march=native", "-mcpu=native", "target-cpu=native", "-xHost"];
/// The files from which set-up actions take a version that may be an alias.
const VERSION_FILES: [&str; 4] = [".nvmrc", ".node-version", ".go-version", ".tool-versions"];
const TOOLCHAIN_FILES: [&str; 2] = ["rust-toolchain", "rust-toolchain.toml"];
/// These fetch the newest build tools that fit, whatever their lock file says. pip is asked about its own.
const UNLOCKED_BUILDERS: [&str; 3] = ["uv", "poetry", "pdm"];

/// What is known about a set-up beside its trace.
pub struct Circumstances<'a> {
    /// For each traced step, whether it belongs to a known set-up action.
    pub are_actions: &'a [bool],
    /// Whether `x-troupe.setup` names the set-up, which then need not be fixed.
    pub is_stated: bool,
    pub token_variables: &'a [String],
    /// Where the job finds Troupe's own services.
    pub services: SocketAddr,
    pub listing: &'a Listing,
}

/// What must still be checked. Paths are relative to the workspace.
#[derive(Debug, Default)]
pub struct Evidence {
    /// None if the set-up has no checkout.
    pub tracked: Option<TrackedInputs>,
    /// The package managers that must be asked again.
    pub resolvers: BTreeSet<Resolver>,
    /// These must be unchanged.
    pub lock_files: BTreeSet<PathBuf>,
    /// The lock files from which npm was to install the optional packages too.
    pub npm_lock_files: BTreeSet<PathBuf>,
    /// These must name no moving alias.
    pub version_files: BTreeSet<PathBuf>,
    /// rustup may have fetched the channels that these name, so they must be exact.
    pub toolchain_files: BTreeSet<PathBuf>,
    /// If Corepack has fetched pnpm or Yarn, one of these must name its version. None if nothing needs to.
    pub package_files: Option<BTreeSet<PathBuf>>,
}

impl Evidence {
    /// Adds the checked-out paths that the set-up has changed. The snapshot replaces them, so a job must have them as they
    /// were.
    pub fn add_changes(&mut self, changed: &[PathBuf], listing: &Listing) -> Result<(), Obstacle> {
        for path in changed {
            if let Some(file) = self.lock_files.iter().find(|file| file.starts_with(path)) {
                return Err(Obstacle::ChangesLockFile(file.clone()));
            }
            // Some releases of Corepack write the version that they have chosen into package.json.
            if let Some(files) = &mut self.package_files {
                files.remove(path);
            }
            if let Some(tracked) = &mut self.tracked {
                tracked.add_access(Access::Read, path, listing)?;
            }
        }
        Ok(())
    }
}

/// Adds what the trace shows to `tracked`. Fails with the first thing that a snapshot cannot stand for.
pub fn examine(
    trace: &[u8],
    tracked: Option<TrackedInputs>,
    circumstances: &Circumstances<'_>,
) -> Result<Evidence, Obstacle> {
    let programs = programs::read(trace, circumstances.are_actions)?;
    let judge = Judge::new(&programs, tracked.as_ref(), circumstances);
    let mut evidence = Evidence { tracked, ..Evidence::default() };

    for index in 0..programs.len() {
        judge.add_accesses(index, &mut evidence)?;
        judge.check_variables(index)?;
        judge.check_processor(index)?;
        if !circumstances.is_stated {
            judge.add_fixing_files(index, &mut evidence)?;
            evidence.toolchain_files.extend(judge.toolchain_files(index));
            judge.check_build(index)?;
            evidence.resolvers.extend(judge.check_network(index)?);
        }
    }

    if !circumstances.is_stated {
        evidence.package_files = judge.package_files();
    }
    Ok(evidence)
}

fn is_python_source(path: &Path) -> bool {
    path.extension().is_some_and(|ending| ending == "py")
}

fn is_in_folder(file: &Path, folder: &str) -> bool {
    file.parent().is_some_and(|parent| parent.ends_with(folder))
}

/// Each list has an entry for each program.
struct Judge<'a> {
    programs: &'a [Program<'a>],
    processes: Vec<Process<'a>>,
    /// The tracked files that the program or its descendants have read. A wrapper leaves the reading to its child.
    read_files: Vec<BTreeSet<&'a Path>>,
    /// The nearest install among the program and its ancestors, unless that only fetches an action's own tool.
    installs: Vec<Option<usize>>,
    circumstances: &'a Circumstances<'a>,
}

impl<'a> Judge<'a> {
    fn new(
        programs: &'a [Program<'a>],
        tracked: Option<&TrackedInputs>,
        circumstances: &'a Circumstances<'a>,
    ) -> Self {
        let processes: Vec<_> = programs.iter().map(Program::process).collect();
        let is_tracked =
            |path: &Path| tracked.is_some_and(|tracked| tracked.has_file(path, circumstances.listing));

        let mut read_files = vec![BTreeSet::new(); programs.len()];
        for (index, program) in programs.iter().enumerate().rev() {
            let read =
                program.accesses.iter().filter(|(access, path)| *access == Access::Read && is_tracked(path));
            read_files[index].extend(read.map(|(_, path)| *path));
            if let Some(parent) = program.parent {
                let of_child = read_files[index].clone();
                read_files[parent].extend(of_child);
            }
        }

        let mut installs: Vec<Option<usize>> = Vec::new();
        for (index, (program, process)) in programs.iter().zip(&processes).enumerate() {
            let outer = program.parent.and_then(|parent| installs[parent]);
            let is_of_project = !program.is_in_action || outer.is_some() || !read_files[index].is_empty();
            let is_install = is_of_project && process.fixedness().is_some() && !process.is_download();
            installs.push(if is_install { Some(index) } else { outer });
        }
        Self { programs, processes, read_files, installs, circumstances }
    }

    /// Returns whether the program is part of a known set-up action, whose inputs have shown that it is fixed.
    fn is_of_action(&self, index: usize) -> bool {
        self.programs[index].is_in_action && self.installs[index].is_none()
    }

    /// What such programs do with sizes and variables is known: neither changes what they install.
    fn is_known(&self, index: usize) -> bool {
        self.is_of_action(index) || self.processes[index].is_package_manager()
    }

    fn add_accesses(&self, index: usize, evidence: &mut Evidence) -> Result<(), Obstacle> {
        let Circumstances { listing, is_stated, .. } = self.circumstances;
        let is_known = self.is_known(index);
        // A backend asks whether each source is a file. But a project's own build script may use the size of its data.
        let is_backend = self.processes[index].is_python_build();
        let has_own_script = is_backend && self.read_files[index].iter().copied().any(is_python_source);
        let ignores_size =
            |path: &Path| is_known || is_backend && (!has_own_script || is_python_source(path));

        for (access, path) in &self.programs[index].accesses {
            match (access, &mut evidence.tracked) {
                (Access::Event, _) => return Err(Obstacle::ReadsEvent),
                (Access::LeftRunning, _) => return Err(Obstacle::LeavesProcess),
                (Access::Untraceable, _) => return Err(Obstacle::Untraceable),
                // Without `x-troupe.setup`, the set-up has only known actions.
                (Access::Searched, Some(tracked)) if !is_stated => {
                    tracked.add_search_of_known_action(listing)
                }
                (Access::Measured, Some(tracked)) if ignores_size(path) => {
                    tracked.add_access(Access::Seen, path, listing)?
                }
                (_, Some(tracked)) => tracked.add_access(*access, path, listing)?,
                (_, None) => {}
            }
        }
        Ok(())
    }

    /// A snapshot is built without the token and the variables that name a run.
    fn check_variables(&self, index: usize) -> Result<(), Obstacle> {
        let program = &self.programs[index];
        let is_missing = |word: &str| {
            names_run(word) || self.circumstances.token_variables.iter().any(|name| name == word)
        };
        for (word, file) in &program.words {
            if is_missing(word) && self.may_use_words_of(index, file) {
                return Err(Obstacle::NamesRun { file: file.to_path_buf(), variable: (*word).to_owned() });
            }
        }

        let mut words =
            program.argv.iter().flat_map(|text| text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_'));
        match words.find(|word| is_missing(word)).filter(|_| !self.is_of_action(index)) {
            Some(word) => {
                Err(Obstacle::ArgumentNamesRun { program: self.name(index), variable: word.to_owned() })
            }
            None => Ok(()),
        }
    }

    /// Returns whether the variables that a file names may change what the program leaves.
    fn may_use_words_of(&self, index: usize, file: &Path) -> bool {
        if self.is_known(index) {
            // Projects commit Yarn itself there.
            return self.read_files[index].contains(file) && !is_in_folder(file, ".yarn/releases");
        }
        if !file.ends_with("ci-info/vendors.json") {
            return true;
        }

        // Most users of that package, such as patch-package, only ask whether they run in CI.
        let program = &self.programs[index];
        program.words.iter().any(|(word, file)| *word == ASKS_FOR_EVENT && !is_in_folder(file, "ci-info"))
            || program.argv.iter().any(|word| word.contains(ASKS_FOR_EVENT))
    }

    fn check_processor(&self, index: usize) -> Result<(), Obstacle> {
        let is_used = |option: &&str| self.programs[index].argv.iter().any(|word| word.contains(option));
        NATIVE_OPTIONS
            .into_iter()
            .find(is_used)
            .map_or(Ok(()), |option| Err(Obstacle::BuildsForProcessor(option)))
    }

    /// An install can follow a cache without the network, so it needs its lock file in any case.
    fn add_fixing_files(&self, index: usize, evidence: &mut Evidence) -> Result<(), Obstacle> {
        let process = &self.processes[index];
        let read = || self.read_files[index].iter().map(|path| path.to_path_buf());
        if self.is_of_action(index) {
            evidence
                .version_files
                .extend(read().filter(|path| VERSION_FILES.iter().any(|name| path.ends_with(name))));
            return Ok(());
        }
        let Some(Fixedness::Locked(wanted)) = process.fixedness().filter(|_| !process.is_shell) else {
            return Ok(());
        };

        let files: Vec<PathBuf> = read().filter(|path| wanted.matches(path)).collect();
        if files.is_empty() {
            return Err(Obstacle::LacksLockFile { program: self.name(index), file: wanted });
        }
        let omits_optional = self.programs[index].argv.iter().any(|word| word.ends_with("optional"));
        if wanted == LockFile::NPM && !omits_optional {
            evidence.npm_lock_files.extend(files.clone());
        }
        evidence.lock_files.extend(files);
        Ok(())
    }

    /// rustup fetches a missing toolchain in any command, also under the name `cargo`, before it starts the real one.
    fn toolchain_files(&self, index: usize) -> Vec<PathBuf> {
        if !self.uses_network(index) {
            return Vec::new();
        }

        let read = self.programs[index].accesses.iter().filter(|(access, _)| *access == Access::Read);
        let named = read.filter(|(_, path)| TOOLCHAIN_FILES.iter().any(|name| path.ends_with(name)));
        named.map(|(_, path)| path.to_path_buf()).collect()
    }

    /// Returns None if a command has told Corepack which version to fetch.
    fn package_files(&self) -> Option<BTreeSet<PathBuf>> {
        let mut files = BTreeSet::new();
        for (process, read) in self.processes.iter().zip(&self.read_files) {
            if process.tool == "corepack" && process.fixedness() == Some(Fixedness::Fixed) {
                return None;
            }
            if matches!(process.tool, "pnpm" | "yarn") {
                files.extend(read.iter().filter(|path| path.ends_with("package.json")).map(PathBuf::from));
            }
        }
        Some(files)
    }

    /// An editable install that compiles nothing only points to the sources, whichever backend has made it.
    fn check_build(&self, index: usize) -> Result<(), Obstacle> {
        let is_unlocked = self.installs[index]
            .is_some_and(|install| UNLOCKED_BUILDERS.contains(&self.processes[install].tool));
        if is_unlocked && self.processes[index].builds_code() {
            return Err(Obstacle::UnlockedBuild(self.name(index)));
        }
        Ok(())
    }

    fn uses_network(&self, index: usize) -> bool {
        let is_outside =
            |peer: &SocketAddr| *peer != self.circumstances.services && !LOOKUP_PORTS.contains(&peer.port());
        self.programs[index].peers.iter().any(is_outside)
    }

    /// Returns the package manager that must confirm what the program has fetched.
    fn check_network(&self, index: usize) -> Result<Option<Resolver>, Obstacle> {
        if self.is_of_action(index) || !self.uses_network(index) {
            return Ok(None);
        }

        let owner = self.owner_of_download(index);
        let process = &self.processes[owner];
        let is_hook = process.is_shell || process.is_download() && self.installs[owner].is_some();
        match process.fixedness().filter(|_| !is_hook) {
            Some(Fixedness::Fixed | Fixedness::Locked(_)) => Ok(None),
            Some(Fixedness::AskPip) if self.programs[owner].has_pip_log => Ok(Some(Resolver::Pip)),
            Some(Fixedness::AskApt) => Ok(Some(Resolver::Apt)),
            Some(Fixedness::Floating(advice)) => Err(Obstacle::Floats { program: self.name(owner), advice }),
            _ => Err(Obstacle::UsesNetwork(self.name(owner))),
        }
    }

    /// Returns the program for which this one fetches, or else this one.
    fn owner_of_download(&self, index: usize) -> usize {
        let mut owner = index;
        while let Some(parent) = self.programs[owner].parent
            && self.processes[owner].fetches_for(&self.processes[parent])
        {
            owner = parent;
        }
        let is_install = self.installs[owner] == Some(owner) && !self.processes[owner].is_shell;
        if is_install { owner } else { index }
    }

    /// Names a program, and the install that has started it.
    fn name(&self, index: usize) -> String {
        let own = self.processes[index].name();
        match self.installs[index].filter(|install| *install != index) {
            Some(install) => format!("`{own}` (started by `{}`)", self.processes[install].name()),
            None => format!("`{own}`"),
        }
    }
}
