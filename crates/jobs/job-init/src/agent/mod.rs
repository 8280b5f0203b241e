//! The agent, which runs a job on a machine that shares no files with its node (docs/adr/0069).
//!
//! A driver calls `agent create NAME`, `agent connect NAME`, `agent list` or `agent status`, and `agent delete NAME`. The agent keeps all its
//! files beside its program. `create` leaves two processes: a supervisor, which cleans up whatever happens, and the server,
//! which runs the steps. `connect` only joins its standard input and output to the server, so a job outlives its stream.

mod authorize;
mod chunks;
mod directories;
mod job;
mod job_processes;
#[cfg(unix)]
mod mounts;
#[cfg_attr(unix, path = "paths_unix.rs")]
#[cfg_attr(windows, path = "paths_windows.rs")]
mod paths;
mod read;
mod server;
mod status;
mod stream;
mod supervisor;
mod write;

use std::io;
use std::process::ExitCode;
use std::sync::{Mutex, MutexGuard, PoisonError};

use directories::AgentDirectory;

const USAGE: &str = "expected agent, and then create NAME [LAST COMMAND]..., connect NAME, list, status MIN_FREE_MIB, delete NAME or authorize";

/// Decides what Windows gets if it allows no symbolic link.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LinkPlace {
    /// Git expects a text file, and would take a junction for a directory.
    Checkout,
    /// In a cache, a link to a directory may have been a junction before.
    Other,
}

#[cfg(target_os = "linux")]
pub fn is_called() -> bool {
    std::env::args_os().nth(1).is_some_and(|word| word == "agent")
}

pub fn main() -> ExitCode {
    let words = Vec::from_iter(std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned()));
    let words = Vec::from_iter(words.iter().map(String::as_str));
    match AgentDirectory::of_program().and_then(|root| run(&root, &words)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("troupe-agent: {error}");
            ExitCode::from(2)
        }
    }
}

fn run(root: &AgentDirectory, words: &[&str]) -> io::Result<()> {
    match *words {
        ["agent", "create", name, ref last_command @ ..] => supervisor::create(root, name, last_command),
        ["agent", "connect", name] => stream::connect(root, name),
        ["agent", "delete", name] => supervisor::delete(root, name),
        ["agent", "list"] => {
            root.machines()?.into_iter().for_each(|(name, _)| println!("{name}"));
            Ok(())
        }
        ["agent", "status", min_free_mib] => {
            status::print(root, min_free_mib.parse().map_err(io::Error::other)?)
        }
        ["agent", "authorize"] => authorize::run(),
        ["agent", supervisor::SUBCOMMAND, name, ref last_command @ ..] => {
            supervisor::run(root, name, last_command)
        }
        ["agent", server::SUBCOMMAND, name, supervisor, ref last_command @ ..] => {
            server::run(root, name, supervisor.parse().map_err(io::Error::other)?, !last_command.is_empty())
        }
        #[cfg(windows)]
        ["agent", init_system::sys::console::SUBCOMMAND, program, arguments] => {
            let code = init_system::sys::console::run_step(program.as_ref(), arguments.as_ref())?;
            #[expect(clippy::disallowed_methods, reason = "`ExitCode` has only 8 of the 32 bits")]
            std::process::exit(code)
        }
        _ => Err(io::Error::new(io::ErrorKind::InvalidInput, USAGE)),
    }
}

/// Returns a function that adds to an error what was tried.
fn cannot(action: &str, path: &std::path::Path) -> impl FnOnce(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("cannot {action} {}: {error}", path.display()))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn home_directory() -> io::Result<std::path::PathBuf> {
    let home =
        std::env::var_os(if cfg!(windows) { "USERPROFILE" } else { "HOME" }).filter(|home| !home.is_empty());
    home.map(Into::into).ok_or_else(|| io::Error::other("the agent's user has no home directory"))
}
