//! How the command of a step is formed on Windows. Rules: actions/runner `ScriptHandler.cs` and `WhichUtil.cs`.

use std::ffi::{OsStr, OsString};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::sys::console;

pub const PATH_SEPARATOR: &str = ";";
/// The endings in `PATHEXT` that Windows can start without a shell.
const PROGRAM_ENDINGS: [&str; 4] = [".com", ".exe", ".bat", ".cmd"];

pub fn is_same_variable(a: &str, b: &str) -> bool {
    a.eq_ignore_ascii_case(b)
}

/// `path` is a value of `PATH`. A name with a directory only gets its ending.
fn find_program(path: &OsStr, name: &str) -> Option<PathBuf> {
    let has_ending = PROGRAM_ENDINGS.iter().any(|ending| name.to_ascii_lowercase().ends_with(ending));
    let endings = if has_ending { &[""][..] } else { &PROGRAM_ENDINGS };
    let is_bash = matches!(name.to_ascii_lowercase().as_str(), "bash" | "sh");
    // The bash of Windows itself starts a Linux machine, and the installer of Git keeps its own off the PATH.
    let is_of_windows = |directory: &Path| {
        directory
            .iter()
            .any(|part| part.eq_ignore_ascii_case("System32") || part.eq_ignore_ascii_case("WindowsApps"))
    };
    let of_git =
        std::env::var_os("ProgramFiles").filter(|_| is_bash).map(|all| Path::new(&all).join(r"Git\bin"));
    let directories = std::env::split_paths(path).filter(|directory| !(is_bash && is_of_windows(directory)));
    directories
        .chain(of_git)
        .flat_map(|directory| endings.iter().map(move |ending| directory.join(format!("{name}{ending}"))))
        .find(|program| program.is_file())
}

pub fn default_shell(path: &OsStr) -> &'static str {
    if find_program(path, "pwsh").is_some() { "pwsh" } else { "powershell" }
}

pub fn default_argv(path: &OsStr) -> Vec<String> {
    [default_shell(path), r#"-command ". '{0}'""#].map(str::to_owned).to_vec()
}

pub fn script_ending(program: &str) -> &'static str {
    let name = Path::new(program).file_stem().unwrap_or_default().to_ascii_lowercase();
    match name.to_str() {
        Some("cmd") => ".cmd",
        Some("pwsh" | "powershell") => ".ps1",
        Some("bash" | "sh") => ".sh",
        Some("python") => ".py",
        _ => "",
    }
}

/// Returns the command for a program that is started directly.
pub fn program_command(program: &str, path: &OsStr) -> io::Result<Command> {
    Ok(Command::new(find_program(path, program).ok_or(io::ErrorKind::NotFound)?))
}

/// Returns a command that runs the step in a console of its own. Only containers have a `prefix`.
pub fn step_command(
    _prefix: Vec<OsString>,
    argv: &[String],
    script: &Path,
    path: &OsStr,
) -> io::Result<Command> {
    let (program, arguments) = argv.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    let program = find_program(path, program).ok_or(io::ErrorKind::NotFound)?;
    let script = script.to_string_lossy();
    let line = match arguments {
        [whole] if whole.contains("{0}") => whole.replace("{0}", &script),
        words => console::command_line(words.iter().map(|word| word.replace("{0}", &script))),
    };
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["agent", console::SUBCOMMAND]).arg(program).arg(line);
    Ok(command)
}
