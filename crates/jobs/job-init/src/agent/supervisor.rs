//! Creates and deletes machines. The supervisor of each leaves no process or file behind when the server ends.

use std::io::{self, BufRead, BufReader};
use std::process::{Command, Stdio};

use init_system::sys::{self, JobProcesses};

use super::directories::AgentDirectory;
use super::job_processes::StepProcesses;
use super::{chunks, server};

pub const SUBCOMMAND: &str = "supervise";
/// What the server prints once it listens. Any other line says why it cannot.
pub const READY: &str = "ready";
/// These describe a login that ends in a moment. The last is from the sshd of Windows, and would make a job's ssh hang.
const LOGIN_VARIABLES: [&str; 6] = [
    "SSH_AUTH_SOCK",
    "SSH_CLIENT",
    "SSH_CONNECTION",
    "SSH_ORIGINAL_COMMAND",
    "SSH_TTY",
    "c28fc6f98a2c44abbbd89d6a3037d0d9_POSIX_FD_STATE",
];
const LOCALE_VARIABLES: [&str; 3] = ["LANG", "LC_CTYPE", "LC_ALL"];

/// `last_command` runs if the machine ends by itself. It can switch a virtual machine off.
pub fn create(root: &AgentDirectory, name: &str, last_command: &[&str]) -> io::Result<()> {
    delete(root, name)?;
    let directory = root.add(name)?;
    let (answer, to_answer) = io::pipe()?;
    let mut command = own_command(root, &[SUBCOMMAND, name], last_command)?;
    for variable in LOGIN_VARIABLES {
        command.env_remove(variable);
    }
    // The node's ssh sends no locale, and without one Ruby and others read files as ASCII.
    if LOCALE_VARIABLES.iter().all(|name| std::env::var_os(name).is_none_or(|value| value.is_empty())) {
        // LC_ALL would override the locale that a workflow sets.
        command.envs(default_locale().map(|locale| ("LANG", locale)));
    }
    sys::spawn_detached(command, name, to_answer)?;
    let mut line = String::new();
    BufReader::new(answer).read_line(&mut line)?;
    if line.trim_end() == READY {
        return Ok(());
    }
    root.remove_machine(name, &directory)?;
    Err(io::Error::other(format!("cannot start the server: {}", line.trim_end())))
}

/// Returns the locale that GitHub's runners have.
fn default_locale() -> Option<&'static str> {
    match std::env::consts::OS {
        "windows" => None,
        "macos" => Some("en_US.UTF-8"),
        _ => Some("C.UTF-8"),
    }
}

fn own_command(root: &AgentDirectory, words: &[&str], last_command: &[&str]) -> io::Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    // Windows cannot remove a directory in which a process works.
    command.arg("agent").args(words).args(last_command).current_dir(&root.0);
    Ok(command)
}

pub fn run(root: &AgentDirectory, name: &str, last_command: &[&str]) -> io::Result<()> {
    let processes = StepProcesses { all: JobProcesses::claim(name)?, supervisor: None };
    let own_id = std::process::id().to_string();
    if cfg!(target_os = "macos") {
        // A Mac without a terminal would fall asleep during the job.
        drop(Command::new("/usr/bin/caffeinate").args(["-i", "-w", &own_id]).spawn());
    }
    let mut server = own_command(root, &[server::SUBCOMMAND, name, &own_id], last_command)?;
    let waited = sys::run_and_reap_orphans(&mut server);
    let killed = processes.kill();
    // The server has said why it has failed to start, or else this ends the wait of `create`.
    let _unheard = io::Write::write_all(&mut io::stdout(), b"it has ended\n");
    if let Some((program, arguments)) = last_command.split_first() {
        drop(Command::new(program).args(arguments).stdout(Stdio::null()).stderr(Stdio::null()).status());
    }
    waited.and(killed)?;
    root.find(name)?.map_or(Ok(()), |directory| root.remove_machine(name, &directory))
}

/// No error if there is no such machine.
pub fn delete(root: &AgentDirectory, name: &str) -> io::Result<()> {
    let Some(directory) = root.find(name)? else { return Ok(()) };
    StepProcesses { all: JobProcesses::open(name), supervisor: None }.kill()?;
    root.remove_machine(name, &directory)?;
    chunks::ChunkStore::new(root).evict();
    Ok(())
}
