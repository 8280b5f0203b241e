//! Keeps the evidence from which the node learns what pip and apt have resolved.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use job_protocol::resolver_logs::{APT_FILE, APT_PROGRAMS, AptCall, PIP_FILE};

/// The programs through which anything downloads from apt's sources.
const APT_METHODS: &str = "/usr/lib/apt/methods";

/// Returns the variables that make each pip of a step log what it resolves. A step's own `PIP_LOG` stays.
pub(super) fn pip_variables(control: &Path) -> io::Result<Vec<(&'static str, PathBuf)>> {
    if std::env::var_os("PIP_LOG").is_some() {
        return Ok(Vec::new());
    }

    let log = control.join(PIP_FILE);
    open_for_all_users(&log)?;
    // In the log, pip's search for its own update would look like a floating install.
    Ok(vec![("PIP_LOG", log), ("PIP_DISABLE_PIP_VERSION_CHECK", "1".into())])
}

/// Returns whether a process of pip writes to the node's log. sudo drops the variable, and some options override it.
pub(super) fn writes_pip_log(control: &Path, pid: i32) -> bool {
    let variable = format!("PIP_LOG={}", control.join(PIP_FILE).display());
    let is_overriding =
        |word: &String| ["--isolated", "--log", "--local-log"].iter().any(|o| word.starts_with(o));
    read_words(pid, "environ").contains(&variable) && !read_words(pid, "cmdline").iter().any(is_overriding)
}

/// Call when a process has become another program.
pub(super) fn note_program(control: &Path, pid: i32) -> io::Result<()> {
    let program = program_of(pid);
    if APT_PROGRAMS.contains(&program.as_str()) {
        let arguments = read_words(pid, "cmdline").into_iter().skip(1);
        return note_apt_call(control, std::iter::once(program).chain(arguments).collect());
    }

    if !Path::new(&program).starts_with(APT_METHODS) {
        return Ok(());
    }
    // Programs such as aptitude update the lists without apt's commands.
    let user = parent_of(pid).map_or(program, program_of);
    if APT_PROGRAMS.contains(&user.as_str()) { Ok(()) } else { note_apt_call(control, vec![user]) }
}

/// Notes what apt's last command has installed.
pub(super) fn note_end_of_step(control: &Path) -> io::Result<()> {
    if control.join(APT_FILE).exists() { note_apt_call(control, Vec::new()) } else { Ok(()) }
}

fn note_apt_call(control: &Path, words: Vec<String>) -> io::Result<()> {
    let entries = fs::read_dir("/etc/apt/sources.list.d").into_iter().flatten().flatten();
    let sources = entries.map(|entry| entry.path().to_string_lossy().into_owned()).collect();
    let status = String::from_utf8_lossy(&fs::read("/var/lib/dpkg/status")?).into_owned();

    let call = AptCall { words, sources, status };
    open_for_all_users(&control.join(APT_FILE))?.write_all(call.encode().as_bytes())
}

fn open_for_all_users(path: &Path) -> io::Result<File> {
    if !path.exists() {
        File::create(path)?.set_permissions(Permissions::from_mode(0o666))?;
    }
    OpenOptions::new().append(true).open(path)
}

fn program_of(pid: i32) -> String {
    let path = fs::read_link(format!("/proc/{pid}/exe")).unwrap_or_default();
    // apt may upgrade itself while it runs.
    path.to_string_lossy().trim_end_matches(" (deleted)").to_owned()
}

fn parent_of(pid: i32) -> Option<i32> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    status.lines().find_map(|line| line.strip_prefix("PPid:"))?.trim().parse().ok()
}

fn read_words(pid: i32, file: &str) -> Vec<String> {
    let bytes = fs::read(format!("/proc/{pid}/{file}")).unwrap_or_default();
    String::from_utf8_lossy(&bytes).split_terminator('\0').map(str::to_owned).collect()
}
