//! Puts ccache before the distribution's compilers for C and C++, and tells it which calls it may cache.

use std::ffi::{OsStr, OsString};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;
use std::{env, fs, io};

use init_system::launch::find_program;

use super::step::{Step, digest};
use super::{COMPILED, c_options, link_wrapper, preprocessor};

/// The init acts as ccache's `compiler_check` if it is started through a link with this name.
pub const CHECK_NAME: &str = "cc-check";
/// Where Alpine and Arch, Debian, and Fedora have the links that let ccache stand in for each installed compiler.
const LINKS: [&str; 3] = ["/usr/lib/ccache/bin", "/usr/lib/ccache", "/usr/lib64/ccache"];
const BAZEL_FILES: [&str; 3] = ["MODULE.bazel", "WORKSPACE", "WORKSPACE.bazel"];
/// These variables act like options of GCC or Clang.
const OPTION_VARIABLES: [&str; 8] = [
    "CCC_OVERRIDE_OPTIONS",
    "COMPILER_PATH",
    "DEPENDENCIES_OUTPUT",
    "EXPERIMENTAL_SARIF_SOCKET",
    "GCC_COMPARE_DEBUG",
    "GCC_EXEC_PREFIX",
    "GCC_EXTRA_DIAGNOSTIC_OUTPUT",
    "SUNPRO_DEPENDENCIES",
];

pub(super) fn connect(step: &Step, command: &mut Command, control: &Path) -> io::Result<()> {
    // In Bazel's sandbox, ccache cannot write.
    let is_wanted = step.leaves_to_init("cc", &["CCACHE_"]) && step.files_named(&BAZEL_FILES).is_empty();
    let links = LINKS.iter().map(Path::new).find(|links| is_wanted && links.is_dir() && is_recent());
    if let Some(path) = links.and_then(|links| with_links(step.variable("PATH")?, links)) {
        let check = format!("{} %compiler%", link_wrapper(control, CHECK_NAME)?.display());
        command.env("CCACHE_PREFIX_CPP", link_wrapper(control, preprocessor::WRAPPER_NAME)?);
        command.env("CCACHE_COMPILERCHECK", check);
        command.env("PATH", path).env("CCACHE_REMOTE_STORAGE", format!("{}/{COMPILED}", step.url));
        // The direct mode misses a new header that hides another one.
        command.env("CCACHE_NODIRECT", "1");
        // ccache fails if it cannot write, as without a home, or after another user.
        command.env("CCACHE_DIR", step.temp.join("troupe-ccache")).env("CCACHE_UMASK", "000");
    }
    Ok(())
}

/// Older versions cannot use the build cache, and ccache 3 fails the build if the check refuses a call.
fn is_recent() -> bool {
    let answer = Command::new("/usr/bin/ccache").args(["--get-config", "remote_storage"]).output();
    answer.is_ok_and(|answer| answer.status.success())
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

/// Prints what ccache must add to the key of its call, and returns the exit code. After a failure, ccache runs the
/// compiler as if there were no cache.
///
/// A wrapper before ccache would be plainer. But CMake records its path, which a job without the cache lacks.
pub fn check(compiler: &Path) -> i32 {
    describe_call(compiler).inspect(|key| println!("{key}")).map_or(1, |_| 0)
}

fn describe_call(compiler: &Path) -> Option<String> {
    // ccache gives none of its hooks all options, but it is the parent of this process.
    let line = fs::read_to_string(format!("/proc/{}/cmdline", std::os::unix::process::parent_id())).ok()?;
    let words: Vec<&str> = line.split_terminator('\0').collect();
    let names = if Path::new(words.first()?).ends_with("ccache") { 2 } else { 1 };
    let arguments = words.get(names..)?;
    if !c_options::are_covered(arguments) || OPTION_VARIABLES.iter().any(|name| env::var_os(name).is_some()) {
        return None;
    }

    let assembler = find_program(&env::var_os("PATH")?, "as");
    let programs = (identify(compiler)?, identify(&assembler?)?);
    Some(digest((programs, c_options::omitted_from_key(arguments))))
}

/// Meson and CMake put ccache before any compiler. One that is not the distribution's may be a script that adds options.
fn identify(program: &Path) -> Option<String> {
    let program = program.canonicalize().ok()?;
    let found = program.metadata().ok()?;
    let is_installed = program.starts_with("/usr/bin") || program.starts_with("/usr/lib");
    is_installed.then(|| digest((program, found.len(), found.mtime())))
}
