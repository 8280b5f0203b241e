//! Says what a command of a script does. Whatever is in doubt may test or publish.

use super::arguments::{is_assignment, is_listed, is_python, operands, python_module, without_launchers};
use super::downloads::{fetches_files, fetches_installer};
use super::installs::{Fixedness, RUNS_INSTALLER, classify};
use super::processes::name_command;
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
    (&["bun", "pnpm", "yarn"], &["install", "add"]),
    (&["bun", "pnpm"], &["i"]),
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
/// With one of these, a command checks something, or runs another program.
const DOUBTFUL_OPTIONS: &str = "--audit --check --check-cache --checkpoint-action --compare --diff --dry-run --simulate \
    --to-command --call -toolexec";

/// Returns None if the command may test or publish. `before` and `after` are its neighbours in the script.
pub(super) fn effect(command: &Command, before: Option<&Command>, after: Option<&Command>) -> Option<Effect> {
    let Some((program, arguments)) = program_and_arguments(&command.words) else {
        return command.words.iter().all(|word| is_assignment(word)).then_some(Effect::ChangesShell);
    };
    if arguments.iter().any(|word| is_listed(DOUBTFUL_OPTIONS, word.split('=').next().unwrap_or(word))) {
        return None;
    }
    let operands = operands(program, arguments);
    let begins = |words: &[&str]| arguments.get(..words.len()).is_some_and(|first| first == words);
    let has = |option: &str| arguments.iter().any(|word| word == option);
    let is_in = |table: &Subcommands| {
        let begins_with = |words: &&str| operands.starts_with(&Vec::from_iter(words.split_whitespace()));
        table
            .iter()
            .any(|(programs, subcommands)| programs.contains(&program) && subcommands.iter().any(begins_with))
    };
    let tool = program.trim_end_matches(|c: char| c.is_ascii_digit() || ".-".contains(c));
    let asks_version = arguments.first().is_some_and(|first| VERSION_OPTIONS.contains(&first.as_str()))
        && arguments[1..].iter().all(|word| is_listed("--verbose -v", word))
        // With `-v`, these run the script that they read.
        && !(matches!(tool, "bash" | "python") && has("-v"))
        // With their short options, these two build.
        && (!matches!(tool, "mvn" | "ninja") || has("--version") || has("-version"));
    let effect = match (program, operands.as_slice()) {
        // `make -v` would be one, but `make version` is a target.
        _ if asks_version
            && TOOLS.contains(&tool)
            && (!has("version") || matches!(tool, "go" | "openssl")) =>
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
        ("command", _) if begins(&["-v"]) => Effect::Asks,
        // Standing alone, each of these is a test.
        ("test" | "[" | "grep" | "jq", _) if command.is_condition || command.is_captured => Effect::Asks,
        ("curl" | "wget", _) if fetches_files(program, arguments, command.is_captured) => Effect::Prepares,
        ("curl" | "wget", _) if after.is_some_and(|after| pipes_installer(command, after)) => {
            Effect::Prepares
        }
        ("git", ["config", ..]) => Effect::Prepares,
        ("gpg", _) if has("--dearmor") => Effect::Prepares,
        ("cmake", _) if begins(&["-E", "make_directory"]) => Effect::Prepares,
        ("dpkg", _) if has("--add-architecture") || has("--print-architecture") => Effect::Prepares,
        ("dpkg", _) if has("-i") || has("--install") => Effect::Installs,
        ("yarn" | "bundle", []) => Effect::Installs,
        _ if before.is_some_and(|before| pipes_installer(before, command)) => Effect::Installs,
        _ if is_in(INSTALLS) => Effect::Installs,
        _ if is_in(PREPARES) => Effect::Prepares,
        _ => return None,
    };
    // A snapshot would keep a failed install.
    (effect != Effect::Installs || !command.may_fail).then_some(effect)
}

/// Returns the name of an install or download, and what decides its result. `after` is the next command.
pub(super) fn fixedness(command: &Command, after: Option<&Command>) -> Option<(String, Fixedness)> {
    let (program, arguments) = program_and_arguments(&command.words)?;
    if after.is_some_and(|after| pipes_installer(command, after)) {
        return Some((format!("{program} | sh"), Fixedness::Floating(RUNS_INSTALLER)));
    }
    Some((name_command(program, arguments), classify(program, arguments)?))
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

/// Leaves out what only starts the program: variables, `sudo`, a time limit, a directory and `python -m`.
fn program_and_arguments(words: &[String]) -> Option<(&str, &[String])> {
    let (path, arguments) = without_launchers(words).split_first()?;
    // A virtual environment may be anywhere. A script of the repository may have the name of any other program.
    let is_installer = |name: &str| is_python(name) || INSTALLS.iter().any(|(all, _)| all.contains(&name));
    let program = match path.rsplit_once("/bin/") {
        Some((directory, name)) if matches!(directory, "" | "/usr") || is_installer(name) => name,
        _ => path,
    };
    python_module(arguments).filter(|_| is_python(program)).or(Some((program, arguments)))
}

/// Returns whether the first command fetches an installer, and the second runs it from its input.
fn pipes_installer(download: &Command, interpreter: &Command) -> bool {
    let reads_script = |(program, arguments): (&str, &[String])| match arguments.first() {
        _ if is_python(program) => arguments.first().is_none_or(|first| first == "-"),
        // Unlike Python, a shell takes the word after `-` for its script.
        first => {
            is_listed("sh bash", program) && (arguments == ["-"] || first.is_none_or(|first| first == "-s"))
        }
    };
    interpreter.is_piped
        && program_and_arguments(&interpreter.words).is_some_and(reads_script)
        && program_and_arguments(&download.words)
            .is_some_and(|(program, arguments)| fetches_installer(program, arguments))
}
