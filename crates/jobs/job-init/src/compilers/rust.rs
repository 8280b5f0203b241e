//! The wrapper through which Cargo runs `rustc` (`RUSTC_WRAPPER`). It takes a dependency from the kept directory,
//! or else from sccache, where that gives the same result as the compiler.

use std::ffi::{OsStr, OsString};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};

use super::build_cache::warn;
use super::kept;
use super::kept::cargo::Compilation;
use super::step::{Step, digest};
use crate::launch::find_program;

/// The init acts as the wrapper if it is started through a link with this name.
pub const WRAPPER_NAME: &str = "rustc-wrapper";
/// It is not on the `PATH`, where Meson and others would start to use it by themselves.
const IN_RUNNER_IMAGE: &str = "/opt/sccache";
/// sccache ends with this if it has failed itself. `rustc` ends with 1 or 101.
const SCCACHE_FAILURE: i32 = 2;

pub(super) fn connect(step: &Step, command: &mut Command, control: &Path) -> io::Result<()> {
    let own = ["RUSTC_WRAPPER", "CARGO_BUILD_RUSTC_WRAPPER", "SCCACHE_"];
    let has_sccache = || find_sccache(step.variable("PATH").unwrap_or_default()).is_some();
    if step.leaves_to_init(kept::cargo::TOOL, &own) || step.leaves_to_init("cargo", &own) && has_sccache() {
        command.env("RUSTC_WRAPPER", super::link_wrapper(control, WRAPPER_NAME)?);
    }
    Ok(())
}

/// `words` are the compiler and its arguments. Returns the exit code.
pub fn run(control: &Path, words: &[OsString]) -> io::Result<i32> {
    let (compiler, arguments) = words.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    if let Some(own) = configured_wrapper() {
        return Err(Command::new(own).args(words).exec());
    }
    if !is_cacheable(arguments) {
        return Err(Command::new(compiler).args(arguments).exec());
    }
    let report = |error: &io::Error| warn("reuse a dependency of Cargo", error);
    let kept = Compilation::open(control, compiler, arguments).inspect_err(report).unwrap_or(None);
    if kept.as_ref().is_some_and(|kept| kept.replay().inspect_err(report).unwrap_or(false)) {
        return Ok(0);
    }
    let broken = control.join("sccache-failed");
    let url = std::env::var(super::URL_VARIABLE).ok().filter(|_| !broken.exists());
    if let Some((url, program)) = url.zip(find_sccache(&std::env::var_os("PATH").unwrap_or_default())) {
        let url = format!("{url}/{}", super::COMPILED);
        let mut sccache = Command::new(program);
        sccache.args(words).env("SCCACHE_WEBDAV_ENDPOINT", url).env("SCCACHE_IDLE_TIMEOUT", "60");
        // A server for this job and user, because it runs the compilers with its own rights and settings.
        let owner = digest((control, super::user_id()?));
        sccache.env("SCCACHE_SERVER_UDS", format!("\\x00troupe-sccache-{owner}"));
        // sccache's key has the variables that begin so.
        sccache.envs(kept.as_ref().map(|kept| ("CARGO_TROUPE_MACRO_VARIABLES", &kept.macro_variables)));
        match compile(&mut sccache, kept.as_ref()).map(|status| status.code()) {
            Ok(Some(code)) if code != SCCACHE_FAILURE => return Ok(code),
            _ => drop(std::fs::write(broken, "")),
        }
    }
    let status = compile(Command::new(compiler).args(arguments), kept.as_ref())?;
    status.code().ok_or_else(|| io::Error::other(status.to_string()))
}

/// Passes each message on at once, because Cargo starts the next crate when it hears of this one's metadata.
fn compile(command: &mut Command, kept: Option<&Compilation>) -> io::Result<ExitStatus> {
    let Some(kept) = kept else { return command.status() };
    let mut child = command.stderr(Stdio::piped()).spawn()?;
    let mut messages = Vec::new();
    for line in BufReader::new(child.stderr.take().ok_or(io::ErrorKind::BrokenPipe)?).split(b'\n') {
        let mut line = line?;
        line.push(b'\n');
        io::stderr().write_all(&line)?;
        messages.extend(line);
    }
    let status = child.wait()?;
    if status.success()
        && let Err(error) = kept.record(&messages)
    {
        warn("keep a dependency of Cargo", &error);
    }
    Ok(status)
}

fn find_sccache(path: &OsStr) -> Option<PathBuf> {
    find_program(IN_RUNNER_IMAGE.as_ref(), "sccache").or_else(|| find_program(path, "sccache"))
}

fn is_cacheable(arguments: &[OsString]) -> bool {
    let has = |text: &str| arguments.iter().any(|word| word.to_string_lossy().contains(text));
    // sccache refuses to work with these.
    let is_on = |name| std::env::var_os(name).is_some_and(|value| value == "1");
    let is_incremental = is_on("CARGO_INCREMENTAL") || is_on("CARGO_BUILD_INCREMENTAL");
    // In the project's own crates a macro may read any file, which sccache would not notice. Cargo marks what it has
    // downloaded or vendored, and caps its lints.
    let package = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default());
    let is_marked = |directory: &Path| {
        [".cargo-ok", ".cargo-checksum.json"].iter().any(|name| directory.join(name).exists())
    };
    let is_dependency = has("--cap-lints") && package.ancestors().any(is_marked);
    // This variable decides whether unstable features compile, and is not in sccache's key.
    let is_unlocked = std::env::var_os("RUSTC_BOOTSTRAP").is_some();
    // Code for the native processor may not run on another node.
    is_dependency && !has("=native") && !is_incremental && !is_unlocked
}

/// Returns the wrapper that a file of Cargo's settings names, because the variable overrides those. Cargo runs this
/// program in the directories of dependencies too, so it looks from the shell's directory.
fn configured_wrapper() -> Option<PathBuf> {
    let variable = |name| std::env::var_os(name).map(PathBuf::from);
    let home = variable("CARGO_HOME").or_else(|| Some(variable("HOME")?.join(".cargo")));
    let start = variable("PWD").unwrap_or_default();
    start.ancestors().map(|directory| directory.join(".cargo")).chain(home).find_map(|folder| {
        let text = ["config", "config.toml"]
            .iter()
            .find_map(|name| std::fs::read_to_string(folder.join(name)).ok())?;
        let wrapper = wrapper_in(&text)?;
        // Cargo takes a path as relative to the parent of the folder, and a name as one to search for.
        Some(if wrapper.contains('/') { folder.parent()?.join(wrapper) } else { wrapper.into() })
    })
}

fn wrapper_in(settings: &str) -> Option<&str> {
    let value = settings.lines().find_map(|line| {
        let line = line.trim_start().trim_start_matches("build.");
        line.strip_prefix("rustc-wrapper")?.trim_start().strip_prefix('=')
    });
    value?.split(['"', '\'']).nth(1).filter(|wrapper| !wrapper.is_empty())
}

#[cfg(test)]
mod tests {
    use super::wrapper_in;

    #[test]
    fn wrapper_is_found_in_the_settings() {
        assert_eq!(wrapper_in("[build]\n  rustc-wrapper = 'tools/wrap' # ours"), Some("tools/wrap"));
        assert_eq!(wrapper_in("build.rustc-wrapper=\"cachepot\""), Some("cachepot"));
        assert_eq!(wrapper_in("[build]\n# rustc-wrapper = 'a'\nrustc-wrapper = ''"), None);
    }
}
