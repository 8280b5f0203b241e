//! How the command of a step is formed on Unix.

use std::ffi::{OsStr, OsString};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

pub const PATH_SEPARATOR: &str = ":";

pub fn is_same_variable(a: &str, b: &str) -> bool {
    a == b
}

/// `path` is a value of `PATH`.
pub fn find_program(path: &OsStr, name: &str) -> Option<PathBuf> {
    std::env::split_paths(path).map(|directory| directory.join(name)).find(|program| program.is_file())
}

pub fn default_shell(path: &OsStr) -> &'static str {
    if find_program(path, "bash").is_some() { "bash" } else { "sh" }
}

pub fn default_argv(path: &OsStr) -> Vec<String> {
    [default_shell(path), "-e", "{0}"].map(str::to_owned).to_vec()
}

/// PowerShell requires its extension.
pub fn script_ending(program: &str) -> &'static str {
    if program == "pwsh" { ".ps1" } else { "" }
}

/// Returns the command for a program that is started directly.
pub fn program_command(program: &str, _path: &OsStr) -> io::Result<Command> {
    Ok(Command::new(program))
}

/// `prefix` goes before the step's program.
pub fn step_command(
    prefix: Vec<OsString>,
    argv: &[String],
    script: &Path,
    _path: &OsStr,
) -> io::Result<Command> {
    let script = script.to_string_lossy();
    let mut words = prefix.into_iter().chain(argv.iter().map(|word| word.replace("{0}", &script).into()));
    let mut command = Command::new(words.next().unwrap_or_default());
    command.args(words);
    Ok(command)
}
