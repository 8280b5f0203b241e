//! Keeps the evidence from which the node learns what pip and apt have resolved.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use job_protocol::resolver_logs::{APT_FILE, APT_PROGRAMS, AptCall, PIP_FILE};

/// The programs through which anything downloads from apt's sources.
const APT_METHODS: &str = "/usr/lib/apt/methods";
/// These give pip a list of requirements or constraints.
const LIST_OPTIONS: [&str; 3] = ["requirement", "constraint", "build-constraint"];
const LIST_VARIABLES: [&str; 3] = ["PIP_REQUIREMENT", "PIP_CONSTRAINT", "PIP_BUILD_CONSTRAINT"];
/// Lists can include each other.
const MAX_LIST_DEPTH: u8 = 8;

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

/// Returns whether the node's log shows all that a process of pip fetches. sudo drops the variable, some options override
/// it, and pip does not log that it fetches a list of requirements or constraints.
pub(super) fn writes_pip_log(control: &Path, pid: i32) -> bool {
    let variable = format!("PIP_LOG={}", control.join(PIP_FILE).display());
    let is_overriding =
        |word: &String| ["--isolated", "--log", "--local-log"].iter().any(|o| word.starts_with(o));
    let variables = read_words(pid, "environ");
    let mut words = read_words(pid, "cmdline");
    if !variables.contains(&variable) || words.iter().any(is_overriding) {
        return false;
    }

    if !words.iter().any(|word| word == "install") {
        return true;
    }
    for (name, value) in variables.iter().filter_map(|variable| variable.split_once('=')) {
        if LIST_VARIABLES.contains(&name) {
            words.extend(value.split_whitespace().map(|list| format!("--constraint={list}")));
        }
    }
    !may_fetch_list(Path::new(&format!("/proc/{pid}/cwd")), &words, MAX_LIST_DEPTH)
}

/// `words` are pip's arguments, or those of a list of requirements in `folder`.
fn may_fetch_list(folder: &Path, words: &[String], depth: u8) -> bool {
    let is_remote = |list: &str| {
        if depth == 0 || list.contains("://") || list.contains("${") {
            return true;
        }
        let path = folder.join(list);
        let text =
            String::from_utf8_lossy(&fs::read(&path).unwrap_or_default()).replace(['\0', '"', '\''], "");
        let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
        let inner: Vec<_> = lines.flat_map(str::split_whitespace).map(str::to_owned).collect();
        may_fetch_list(path.parent().unwrap_or(folder), &inner, depth - 1)
    };
    (0..words.len()).filter_map(|at| named_list(&words[at], words.get(at + 1))).any(is_remote)
}

/// Returns the value of `word` if it is an option that names a list of requirements or constraints.
fn named_list<'a>(word: &'a str, next: Option<&'a String>) -> Option<&'a str> {
    let joined = match word.strip_prefix("--") {
        Some(long) => {
            let (name, value) = long.split_once('=').unwrap_or((long, ""));
            LIST_OPTIONS.contains(&name).then_some(value)?
        }
        // Short options can be joined, as in `-Ur`.
        None => word.strip_prefix('-')?.trim_start_matches(['U', 'I', 'q', 'v']).strip_prefix(['r', 'c'])?,
    };
    if joined.is_empty() { next.map(String::as_str) } else { Some(joined) }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_of_requirements_on_a_server_is_found_at_any_depth() {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("lists")).unwrap();
        for (name, text) in [
            ("lists/plain", "# -c https://a.example/old\n--index-url https://a.example\nlib==1.0"),
            ("lists/outer", "-r plain\n-r inner"),
            ("lists/inner", "--constraint https://a.example/pins"),
            ("lists/loop", "-r loop"),
        ] {
            fs::write(folder.path().join(name), text).unwrap();
        }
        let fetches = |line: &str| {
            let words: Vec<_> = line.split(' ').map(str::to_owned).collect();
            may_fetch_list(folder.path(), &words, MAX_LIST_DEPTH)
        };

        assert!(!fetches("install -r lists/plain -i https://a.example"));
        for line in
            ["-c https://a.example/pins", "-Urlists/outer", "--requirement=lists/inner", "-r lists/loop"]
        {
            assert!(fetches(line), "{line}");
        }
    }
}
