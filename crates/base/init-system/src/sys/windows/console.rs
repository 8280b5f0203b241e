//! Runs a step in a hidden console of its own. That console uses UTF-8, and its Ctrl-C reaches no other step.

use std::ffi::OsStr;
use std::io::{self, Read};
use std::os::windows::process::CommandExt;
use std::process::{Command, Stdio};

use windows_sys::Win32::System::Console::{
    CTRL_C_EVENT, GenerateConsoleCtrlEvent, SetConsoleCP, SetConsoleCtrlHandler, SetConsoleOutputCP,
};

pub const SUBCOMMAND: &str = "console";
const UTF_8: u32 = 65_001;

extern "system" fn survive(_event: u32) -> i32 {
    1
}

/// Starts the program at the first byte of the standard input, when this process is in the step's job object. Each further
/// byte is a Ctrl-C. Returns the program's exit code.
pub fn run_step(program: &OsStr, arguments: &OsStr) -> io::Result<i32> {
    io::stdin().read_exact(&mut [0])?;
    // SAFETY: the calls take only numbers, and a handler that does nothing.
    unsafe {
        SetConsoleCP(UTF_8);
        SetConsoleOutputCP(UTF_8);
        // Children would inherit that Ctrl-C is ignored, but they inherit no handler.
        SetConsoleCtrlHandler(None, 0);
        SetConsoleCtrlHandler(Some(survive), 1);
    }
    let mut child = Command::new(program).raw_arg(arguments).stdin(Stdio::null()).spawn()?;
    std::thread::spawn(|| {
        while io::stdin().read_exact(&mut [0]).is_ok() {
            // SAFETY: the call takes only numbers.
            unsafe { GenerateConsoleCtrlEvent(CTRL_C_EVENT, 0) };
        }
    });
    Ok(child.wait()?.code().unwrap_or(1))
}

/// Joins words so that `CommandLineToArgvW` and the C runtime split them again.
pub fn command_line(words: impl Iterator<Item = String>) -> String {
    let quote = |word: String| {
        if !word.is_empty() && !word.contains([' ', '\t', '\n', '"']) {
            return word;
        }
        let mut quoted = String::from('"');
        let mut backslashes = 0;
        for letter in word.chars() {
            // Only backslashes before a quote are special.
            if letter == '"' {
                quoted.push_str(&"\\".repeat(backslashes + 1));
            }
            backslashes = if letter == '\\' { backslashes + 1 } else { 0 };
            quoted.push(letter);
        }
        format!("{quoted}{}\"", "\\".repeat(backslashes))
    };
    Vec::from_iter(words.map(quote)).join(" ")
}
