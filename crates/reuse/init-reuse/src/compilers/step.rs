//! What the init knows about a script before it starts: its variables, and the files near the top of the workspace.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::path::{Path, PathBuf};
use std::process::Command;

use init_system::launch::find_program;
use job_protocol::wire::COMPILER_CACHES_VARIABLE;

const MODE_VARIABLE: &str = "ACTIONS_CACHE_MODE";
/// Bounds the time that each step spends on listing a workspace.
const MAX_LISTED_FILES: usize = 20_000;
/// Where Debian, Alpine and Fedora list their installed packages.
const PACKAGE_LISTS: [&str; 3] =
    ["/var/lib/dpkg/status", "/lib/apk/db/installed", "/var/lib/rpm/rpmdb.sqlite"];

pub(super) struct Step {
    variables: BTreeMap<OsString, OsString>,
    pub(super) workspace: PathBuf,
    files: OnceCell<Vec<PathBuf>>,
    /// The URL of the build cache.
    pub(super) url: String,
    pub(super) temp: PathBuf,
}

impl Step {
    /// Returns None for a job whose compilers are left alone.
    pub(super) fn of(command: &Command, workspace: &Path) -> Option<Self> {
        std::env::var_os(COMPILER_CACHES_VARIABLE)?;
        let own = command.get_envs().filter_map(|(name, value)| Some((name.to_owned(), value?.to_owned())));
        let variables = BTreeMap::from_iter(std::env::vars_os().chain(own));
        let url = variables.get(OsStr::new(super::URL_VARIABLE))?.to_str()?.to_owned();
        let temp = variables.get(OsStr::new("RUNNER_TEMP"))?.into();
        Some(Self { variables, workspace: workspace.to_owned(), files: OnceCell::new(), url, temp })
    }

    /// Returns what the workspace and its direct subdirectories hold, sorted.
    fn files(&self) -> &[PathBuf] {
        let list = |directory: &Path| {
            fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
        };
        let is_searched = |path: &PathBuf| !path.ends_with("node_modules") && !path.ends_with(".git");
        self.files.get_or_init(|| {
            let below = list(&self.workspace).filter(is_searched).flat_map(|path| list(&path));
            let mut files = Vec::from_iter(list(&self.workspace).chain(below).take(MAX_LISTED_FILES));
            files.sort();
            files
        })
    }

    /// An empty variable counts as missing.
    pub(super) fn variable(&self, name: &str) -> Option<&OsStr> {
        self.variables.get(OsStr::new(name)).map(OsString::as_os_str).filter(|value| !value.is_empty())
    }

    /// Returns the directory that a variable names, or else the one at `in_home`.
    pub(super) fn directory(&self, variable: &str, in_home: &str) -> Option<PathBuf> {
        let directory = self.variable(variable).map(PathBuf::from).or_else(|| self.in_home(in_home));
        directory.filter(|directory| directory.is_absolute())
    }

    pub(super) fn in_home(&self, path: &str) -> Option<PathBuf> {
        Some(Path::new(self.variable("HOME")?).join(path))
    }

    /// Returns whether the tool is listed, and no variable begins with one of the prefixes of its `own` settings.
    pub(super) fn leaves_to_init(&self, tool: &str, own: &[&str]) -> bool {
        let listed = self.variable(COMPILER_CACHES_VARIABLE).and_then(OsStr::to_str).unwrap_or_default();
        let is_own =
            |name: &OsString| own.iter().any(|prefix| name.as_encoded_bytes().starts_with(prefix.as_bytes()));
        listed.split(',').any(|name| name == tool) && !self.variables.keys().any(is_own)
    }

    pub(super) fn may_save(&self) -> bool {
        self.variable(MODE_VARIABLE).is_some_and(|mode| mode == "write")
    }

    /// Lists the files that have one of the names. A name that begins with `*` matches by its end. One with a `/` goes on
    /// below a listed directory.
    pub(super) fn files_named(&self, names: &[&str]) -> Vec<PathBuf> {
        let matching = |path: &Path, name: &str| {
            let own = path.file_name()?.to_str()?;
            match (name.split_once('/'), name.strip_prefix('*')) {
                (Some((directory, below)), _) => (own == directory).then(|| path.join(below)),
                (None, Some(end)) => own.ends_with(end).then(|| path.to_owned()),
                (None, None) => (own == name).then(|| path.to_owned()),
            }
        };
        let found = self.files().iter().filter_map(|path| names.iter().find_map(|name| matching(path, name)));
        found.filter(|path| path.is_file()).collect()
    }

    /// Returns a digest of the machine's packages and of `programs`, for a tool whose keys omit their versions.
    pub(super) fn toolchain_key(&self, programs: &[&str]) -> String {
        let path = self.variable("PATH").unwrap_or_default();
        let identify = |name: &&str| {
            let program = find_program(path, name)?.canonicalize().ok()?;
            Some((program.metadata().ok()?.len(), program))
        };
        let packages = PACKAGE_LISTS.map(|list| fs::read(list).ok());
        digest((std::env::consts::ARCH, packages, Vec::from_iter(programs.iter().map(identify))))
    }
}

pub(super) fn digest(value: impl Hash) -> String {
    format!("{:016x}", BuildHasherDefault::<DefaultHasher>::default().hash_one(value))
}

/// Returns the lines of the files without their spaces. Leaves out comments.
pub(super) fn settings_in(files: impl IntoIterator<Item = PathBuf>) -> String {
    let text = Vec::from_iter(files.into_iter().filter_map(|path| fs::read(path).ok())).join(&b'\n');
    let text = String::from_utf8_lossy(&text).replace([' ', '\t'], "");
    String::from_iter(
        text.split_inclusive('\n').filter(|line| !line.starts_with('#') && !line.starts_with("//")),
    )
}
