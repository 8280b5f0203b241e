//! The wrapper through which Cargo runs `rustc` (`RUSTC_WRAPPER`). It takes a dependency from the kept directory,
//! where that gives the same result as the compiler.

use std::ffi::OsString;
use std::io::{self, BufRead, BufReader, PipeReader, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use super::build_cache::warn;
use super::kept;
use super::kept::cargo::Compilation;
use super::step::Step;
use crate::tracer::watch;

/// The init acts as the wrapper if it is started through a link with this name.
pub const WRAPPER_NAME: &str = "rustc-wrapper";

pub(super) fn connect(step: &Step, command: &mut Command, control: &Path) -> io::Result<()> {
    let own = ["RUSTC_WRAPPER", "CARGO_BUILD_RUSTC_WRAPPER", "SCCACHE_"];
    if step.leaves_to_init(kept::cargo::TOOL, &own) {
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
    let report = |error: &io::Error| warn("reuse a dependency of Cargo", error);
    if is_cacheable(arguments)
        && let Ok(Some(kept)) = Compilation::open(control, compiler, arguments).inspect_err(report)
    {
        if kept.replay().inspect_err(report).unwrap_or(false) {
            return Ok(0);
        }
        if let Some(code) = compile_and_record(words, &kept)? {
            return Ok(code);
        }
    }
    Err(Command::new(compiler).args(arguments).exec())
}

/// Returns the exit code. None if the compiler has not run, because it cannot be traced.
fn compile_and_record(words: &[OsString], kept: &Compilation) -> io::Result<Option<i32>> {
    let (reader, writer) = io::pipe()?;
    let forwarding = thread::Builder::new().spawn(|| forward_messages(reader))?;
    let mut trace = kept.new_trace();
    let code = watch::run(words, writer, &mut trace)?;
    let messages = forwarding.join().map_err(|_| io::ErrorKind::BrokenPipe)??;

    if code == Some(0)
        && let Err(error) = kept.record(&messages, &trace)
    {
        warn("keep a dependency of Cargo", &error);
    }
    Ok(code)
}

/// Passes each message on at once, because Cargo starts the next crate when it hears of this one's metadata.
fn forward_messages(compiler: PipeReader) -> io::Result<Vec<u8>> {
    let mut messages = Vec::new();
    for line in BufReader::new(compiler).split(b'\n') {
        let mut line = line?;
        line.push(b'\n');
        io::stderr().write_all(&line)?;
        messages.extend(line);
    }
    Ok(messages)
}

fn is_cacheable(arguments: &[OsString]) -> bool {
    let has = |text: &str| arguments.iter().any(|word| word.to_string_lossy().contains(text));
    // The project's own crates change too often. Cargo marks what it has downloaded or vendored, and caps its lints.
    let package = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default());
    let is_marked = |directory: &Path| {
        [".cargo-ok", ".cargo-checksum.json"].iter().any(|name| directory.join(name).exists())
    };
    let is_dependency = has("--cap-lints") && package.ancestors().any(is_marked);
    // This variable decides whether unstable features compile, and is not in the key.
    let is_unlocked = std::env::var_os("RUSTC_BOOTSTRAP").is_some();
    // Code for the native processor may not run on another node.
    is_dependency && !has("=native") && !is_unlocked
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
