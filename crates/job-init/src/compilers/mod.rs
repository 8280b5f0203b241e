//! Connects the compilers of a script to the build cache (docs/reference/caches.md). A tool for which the job has
//! settings of its own is left alone.

mod base64;
mod build_cache;
pub mod go;
pub mod rust;

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

use job_init::wire::COMPILER_CACHES_VARIABLE;

const URL_VARIABLE: &str = "TROUPE_BUILD_CACHE_URL";
/// Where Debian and Fedora have the links that let ccache stand in for each installed compiler.
const CCACHE_LINKS: [&str; 2] = ["/usr/lib/ccache", "/usr/lib64/ccache"];
/// In Bazel's sandbox, ccache cannot write.
const BAZEL_FILES: [&str; 3] = ["MODULE.bazel", "WORKSPACE", "WORKSPACE.bazel"];

/// The variables that a command would get, by name.
struct Variables(std::collections::BTreeMap<OsString, OsString>);

impl Variables {
    /// Returns None for a job whose compilers are left alone.
    fn of(command: &Command) -> Option<Self> {
        std::env::var_os(COMPILER_CACHES_VARIABLE)?;
        let own = command.get_envs().filter_map(|(name, value)| Some((name.to_owned(), value?.to_owned())));
        Some(Self(std::env::vars_os().chain(own).collect()))
    }

    fn get(&self, name: &str) -> Option<&OsStr> {
        self.0.get(OsStr::new(name)).map(OsString::as_os_str)
    }

    /// Returns whether the compiler is listed, and no variable begins with one of the prefixes of its `own` settings.
    fn leave_to_init(&self, compiler: &str, own: &[&str]) -> bool {
        let listed = self.get(COMPILER_CACHES_VARIABLE).and_then(OsStr::to_str).unwrap_or_default();
        let is_own =
            |name: &OsString| own.iter().any(|prefix| name.as_encoded_bytes().starts_with(prefix.as_bytes()));
        listed.split(',').any(|name| name == compiler) && !self.0.keys().any(is_own)
    }
}

/// Call when the command has all of its other variables.
pub fn connect(command: &mut Command, control: &Path, workspace: &Path) {
    let Some(variables) = Variables::of(command) else { return };
    let (Some(url), Some(temp), Ok(init)) =
        (variables.get(URL_VARIABLE), variables.get("RUNNER_TEMP").map(Path::new), std::env::current_exe())
    else {
        return;
    };
    let path = variables.get("PATH").unwrap_or_default();
    if variables.leave_to_init("go", &["GOCACHE"]) && !go::has_tools(workspace) {
        command.env("GOCACHEPROG", format!("'{}' {} '{}'", init.display(), go::SUBCOMMAND, temp.display()));
    }
    let of_cargo = ["RUSTC_WRAPPER", "CARGO_BUILD_RUSTC_WRAPPER", "SCCACHE_"];
    if variables.leave_to_init("cargo", &of_cargo) && rust::find_sccache(path).is_some() {
        let wrapper = control.join(rust::WRAPPER_NAME);
        if wrapper.is_symlink() || std::os::unix::fs::symlink(&init, &wrapper).is_ok() {
            command.env("RUSTC_WRAPPER", wrapper);
        }
    }
    let has_cc = variables.leave_to_init("cc", &["CCACHE_"])
        && !BAZEL_FILES.iter().any(|name| workspace.join(name).exists());
    let links = CCACHE_LINKS.iter().map(Path::new).find(|links| has_cc && links.is_dir());
    if let Some(path) = links.and_then(|links| with_links(path, links)) {
        command.env("PATH", path).env("CCACHE_REMOTE_STORAGE", url);
        // The direct mode misses a new header that hides another one.
        command.env("CCACHE_NODIRECT", "1");
        // ccache fails if it cannot write, as without a home, or after another user.
        command.env("CCACHE_DIR", temp.join("troupe-ccache")).env("CCACHE_UMASK", "000");
    }
}

/// Returns the user of this process. What one user has cached in a job, another may not be able to write to.
fn user_id() -> io::Result<u32> {
    Ok(std::fs::metadata("/proc/self")?.uid())
}

/// Puts the links right before the distribution's programs, so that a compiler which the job has installed comes first.
fn with_links(path: &OsStr, links: &Path) -> Option<OsString> {
    let mut path = Vec::from_iter(std::env::split_paths(path));
    let at = path
        .iter()
        .position(|directory| directory == Path::new("/usr/bin") || directory == Path::new("/bin"))?;
    path.insert(at, links.to_owned());
    std::env::join_paths(path).ok()
}
