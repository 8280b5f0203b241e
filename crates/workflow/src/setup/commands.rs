//! Says what a command of a script does. Whatever is in doubt may test or publish.

use super::syntax::Command;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    Installs,
    /// Downloads, writes or prints something, or changes a tool's settings.
    Prepares,
    /// Moves or removes files.
    Removes,
    /// Answers a question, such as whether a file exists.
    Asks,
    /// Changes the variables, options or directory of the script's shell.
    ChangesShell,
}

/// Programs with subcommands. The empty subcommand stands for any arguments.
type Subcommands = [(&'static [&'static str], &'static [&'static str])];

const INSTALLS: &Subcommands = &[
    (&["apt", "apt-get"], &["install", "upgrade", "dist-upgrade", "build-dep"]),
    (&["apk"], &["add"]),
    (&["dnf", "microdnf", "yum", "zypper", "brew"], &["install"]),
    (&["npm"], &["ci", "clean-install", "i", "install", "add"]),
    (&["bun", "pnpm", "yarn"], &["i", "install", "add"]),
    (&["bun"], &["ci"]),
    (&["pnpm"], &["fetch", "exec playwright install", "playwright install", "exec cypress install"]),
    (&["yarn"], &["global add", "workspaces focus", "playwright install"]),
    (&["corepack"], &["enable", "install", "prepare"]),
    (&["pip", "pip3", "pipx"], &["install", "download", "inject"]),
    (&["venv", "virtualenv", "ensurepip", "pip-sync"], &[""]),
    (
        &["uv"],
        &[
            "sync",
            "venv",
            "pip install",
            "pip sync",
            "python install",
            "tool install",
            "run playwright install",
        ],
    ),
    (&["pdm", "pipenv", "poetry"], &["install", "sync"]),
    (&["bundle"], &["install", "update"]),
    (&["composer", "gem"], &["install", "update"]),
    (&["composer"], &["require", "global require"]),
    (&["cargo"], &["fetch", "install", "binstall"]),
    (
        &["rustup"],
        &[
            "component add",
            "default",
            "install",
            "target add",
            "toolchain add",
            "toolchain install",
            "update",
        ],
    ),
    (&["go"], &["install", "get", "mod download"]),
    (&["dotnet"], &["restore", "tool install", "tool restore"]),
    (&["mix"], &["deps.get", "local.hex", "local.rebar"]),
    (&["playwright"], &["install", "install-deps"]),
    (&["npx"], &["playwright install", "playwright install-deps", "cypress install"]),
    (&["conda", "mamba", "micromamba"], &["create", "install", "env create", "env update"]),
];

const PREPARES: &Subcommands = &[
    (
        &["echo", "printf", "cat", "ls", "pwd", "true", ":", "yes", "uname", "lsb_release", "id", "whoami"],
        &[""],
    ),
    (&["mkdir", "cp", "ln", "touch", "chmod", "chown", "install", "tee", "tar", "unzip", "gunzip"], &[""]),
    (
        &["sed", "cut", "tr", "head", "tail", "sort", "uniq", "dirname", "basename", "realpath", "readlink"],
        &[""],
    ),
    (
        &[
            "add-apt-repository",
            "apt-add-repository",
            "apt-key",
            "apt-cache",
            "apt-mark",
            "debconf-set-selections",
        ],
        &[""],
    ),
    (&["update-alternatives", "update-ca-certificates", "ldconfig", "locale-gen", "update-locale"], &[""]),
    // Its failure may be ignored: stale lists of packages make the install fail, or do no harm.
    (&["apt", "apt-get", "apk"], &["update"]),
    (&["apt", "apt-get"], &["remove", "purge", "autoremove", "clean"]),
    (&["npm", "pnpm", "yarn", "pip", "pip3", "poetry", "pdm", "bundle", "composer", "conda"], &["config"]),
    (&["npm", "pnpm", "yarn", "pip", "pip3", "uv"], &["cache"]),
    (&["npm", "pnpm"], &["set", "root", "prefix", "bin", "store path", "uninstall", "remove"]),
    (&["pip", "pip3"], &["list", "freeze", "uninstall"]),
    (&["uv"], &["pip list", "pip freeze", "pip uninstall", "python pin", "python find"]),
    (&["poetry"], &["env use", "env info"]),
    (&["rustup"], &["set", "show", "override set"]),
    (&["go"], &["env"]),
];

/// Tools whose version a script may print. Of any other program that may be a test of the project.
const TOOLS: [&str; 34] = [
    "bash", "bun", "bundle", "cargo", "cc", "clang", "clang++", "cmake", "composer", "corepack", "deno",
    "dotnet", "g++", "gcc", "gem", "git", "go", "java", "javac", "make", "mvn", "ninja", "node", "npm",
    "openssl", "php", "pip", "pnpm", "poetry", "python", "ruby", "rustc", "uv", "yarn",
];
const VERSION_OPTIONS: [&str; 7] = ["--version", "-version", "version", "-v", "-V", "-vV", "-VV"];
/// A script from the network counts as an installer if its address has one of these.
const INSTALLER_WORDS: [&str; 4] = ["install", "setup", "rustup", "get-pip"];
/// The long options of curl and wget that send something.
const UPLOAD_OPTIONS: [&str; 8] =
    ["--data", "--form", "--json", "--upload", "--request", "--post", "--method", "--body"];

/// Returns None if the command may test or publish. `before` is the command before it in the script.
pub(super) fn effect(command: &Command, before: Option<&Command>) -> Option<Effect> {
    let Some((program, arguments)) = program_and_arguments(&command.words) else {
        return command.words.iter().all(|word| is_assignment(word)).then_some(Effect::ChangesShell);
    };
    let operands = Vec::from_iter(arguments.iter().map(String::as_str).filter(|word| !word.starts_with('-')));
    let has = |option: &str| arguments.iter().any(|word| word == option);
    let is_in = |table: &Subcommands| {
        let begins_with = |words: &&str| operands.starts_with(&Vec::from_iter(words.split_whitespace()));
        table
            .iter()
            .any(|(programs, subcommands)| programs.contains(&program) && subcommands.iter().any(begins_with))
    };
    let tool = program.trim_end_matches(|c: char| c.is_ascii_digit() || ".-".contains(c));
    let asks_version = arguments.first().is_some_and(|first| VERSION_OPTIONS.contains(&first.as_str()))
        && operands.iter().all(|word| *word == "version")
        // With their short options, these two build.
        && (!matches!(tool, "mvn" | "ninja") || has("--version") || has("-version"));
    let effect = match (program, operands.as_slice()) {
        // `make -v` would be one, but `make version` is a target.
        _ if asks_version
            && TOOLS.contains(&tool)
            && (operands.is_empty() || matches!(tool, "go" | "openssl")) =>
        {
            Effect::Prepares
        }
        ("set", _) if arguments.iter().any(|word| word.starts_with('+') && word != "+x") => return None,
        ("cd" | "pushd" | "popd" | "export" | "unset" | "set" | "umask", _) => Effect::ChangesShell,
        ("source" | ".", [file])
            if ["/bin/activate", "/.cargo/env", "/os-release"].iter().any(|end| file.ends_with(end)) =>
        {
            Effect::ChangesShell
        }
        ("printf", _) if has("-v") => return None,
        ("rm" | "mv", _) => Effect::Removes,
        ("which" | "type", _) => Effect::Asks,
        ("command", _) if has("-v") => Effect::Asks,
        // Standing alone, each of these is a test.
        ("test" | "[" | "grep" | "jq", _) if command.is_condition || command.is_captured => Effect::Asks,
        ("curl" | "wget", _) if downloads(program, arguments, command.is_captured) => Effect::Prepares,
        ("git", ["config", ..]) => Effect::Prepares,
        ("gpg", _) if has("--dearmor") => Effect::Prepares,
        ("cmake", ["make_directory", ..]) if has("-E") => Effect::Prepares,
        ("dpkg", _) if has("--add-architecture") || has("--print-architecture") => Effect::Prepares,
        ("dpkg", _) if has("-i") || has("--install") => Effect::Installs,
        ("yarn" | "bundle", []) => Effect::Installs,
        ("sh" | "bash" | "python" | "python3", _) if command.is_piped && reads_script(arguments) => {
            before.filter(|before| is_installer_download(before)).map(|_| Effect::Installs)?
        }
        _ if is_in(INSTALLS) => Effect::Installs,
        _ if is_in(PREPARES) => Effect::Prepares,
        _ => return None,
    };
    // A snapshot would keep a failed install for a day.
    (effect != Effect::Installs || !command.may_fail).then_some(effect)
}

/// Returns whether an install builds the project itself, and so reads all of its sources.
pub(super) fn installs_project(command: &Command) -> bool {
    let has = |options: &[&str]| command.words.iter().any(|word| options.contains(&word.as_str()));
    let is_project = |word: &String| matches!(word.as_str(), "." | "./" | "./...") || word.starts_with(".[");
    has(&["install"])
        && (has(&["--path"]) || command.words.iter().any(is_project) && !has(&["-e", "--editable"]))
}

/// Returns `text`, the command as it is written, with options that make it install its packages and stop. Only tox has
/// such options. A later call finds its environments, and installs the project itself.
pub(super) fn only_installing(command: &Command, text: &str) -> Option<String> {
    let ("tox", arguments) = program_and_arguments(&command.words)? else { return None };
    let subcommands = match arguments.first().map(String::as_str) {
        Some("run" | "r" | "run-parallel" | "p") => 1,
        Some(word) if !word.starts_with('-') => return None,
        _ => 0,
    };
    // The options come before all others, because a variable may hold the `--` after which tox reads none.
    let start = command.words[..command.words.len() - arguments.len() + subcommands].join(" ");
    let others = text.strip_prefix(&start).filter(|others| others.is_empty() || others.starts_with(' '))?;
    // The last option changes nothing, but tox 3 refuses it. That version would never install the project's dependencies
    // into such an environment.
    (!command.may_fail).then(|| format!("{start} --notest --skip-pkg-install --no-recreate-pkg{others}"))
}

fn is_assignment(word: &str) -> bool {
    word.split_once('=').is_some_and(|(name, _)| name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_'))
}

/// Leaves out what only starts the program: variables, `sudo`, a time limit, a directory and `python -m`.
fn program_and_arguments(words: &[String]) -> Option<(&str, &[String])> {
    let is_prefix = |word: &&String| {
        matches!(word.as_str(), "sudo" | "env" | "time" | "timeout")
            || word.starts_with(|c: char| c == '-' || c.is_ascii_digit()) && !word.contains('/')
            || is_assignment(word)
    };
    let (path, arguments) = words[words.iter().take_while(is_prefix).count()..].split_first()?;
    // A virtual environment may be anywhere. A script of the repository may have the name of any other program.
    let is_installer =
        |name: &str| name.starts_with("python") || INSTALLS.iter().any(|(all, _)| all.contains(&name));
    let program = match path.rsplit_once("/bin/") {
        Some((directory, name)) if matches!(directory, "" | "/usr") || is_installer(name) => name,
        _ => path,
    };
    match arguments {
        [option, module, rest @ ..]
            if program.starts_with("python") && ["-m", "-Im"].contains(&option.as_str()) =>
        {
            Some((module, rest))
        }
        _ => Some((program, arguments)),
    }
}

/// Returns whether curl or wget only fetches something from another machine, and keeps it.
fn downloads(program: &str, arguments: &[String], is_captured: bool) -> bool {
    let is_short = |word: &&String| word.starts_with('-') && !word.starts_with("--");
    let has_short = |letters: &[char]| arguments.iter().filter(is_short).any(|word| word.contains(letters));
    let has_long =
        |options: &[&str]| arguments.iter().any(|word| options.iter().any(|one| word.starts_with(one)));
    let is_local = arguments.iter().any(|word| word.contains("localhost") || word.contains("127.0.0.1"));
    let is_curl = program == "curl";
    let sends = has_long(&UPLOAD_OPTIONS) || is_curl && has_short(&['d', 'F', 'T', 'X', 'K']);
    let prints = arguments.iter().any(|word| word == "-" || word.ends_with("O-"));
    let keeps = is_captured
        || !prints && (!is_curl || has_short(&['o', 'O']) || has_long(&["--output", "--remote-name"]));
    keeps
        && !sends
        && !is_local
        && !has_long(&["--spider"])
        && !arguments.iter().any(|word| word == "/dev/null")
}

/// Returns whether an interpreter takes its script from its input.
fn reads_script(arguments: &[String]) -> bool {
    arguments.first().is_none_or(|first| first == "-" || first == "-s")
}

fn is_installer_download(command: &Command) -> bool {
    let names_installer =
        |word: &String| word.contains("://") && INSTALLER_WORDS.iter().any(|one| word.contains(one));
    program_and_arguments(&command.words).is_some_and(|(program, arguments)| {
        matches!(program, "curl" | "wget") && arguments.iter().any(names_installer)
    })
}
