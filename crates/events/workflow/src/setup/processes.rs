//! Finds the tool that a process runs, from the arguments with which Linux has started it. For a script, these begin
//! with its interpreter.

use super::arguments::is_listed;
use super::installs::{Fixedness, classify};

const SHELLS: &str = "sh bash dash ash";
const INTERPRETERS: &str = "node nodejs python pypy ruby php";
/// These run the scripts of packages only in other processes, whatever their subcommand.
const PACKAGE_MANAGERS: &str = "npm npx pnpm yarn corepack pip uv cargo rustup go";

#[derive(Debug, Clone, Copy)]
pub struct Process<'a> {
    /// Without folder, ending and version, such as `pip` for `/usr/bin/pip3.12`.
    pub tool: &'a str,
    path: &'a str,
    arguments: &'a [String],
    /// A shell script only wraps a tool of its name, or pretends to be one.
    pub is_shell: bool,
}

impl<'a> Process<'a> {
    #[must_use]
    pub fn from_argv(argv: &'a [String]) -> Self {
        let Some((first, arguments)) = argv.split_first() else {
            return Self { tool: "", path: "", arguments: &[], is_shell: false };
        };
        let program = tool_at(first);
        let is_shell = is_listed(SHELLS, program);

        let script = match program {
            _ if is_shell || is_listed(INTERPRETERS, program) => script_of(program, arguments),
            "beam.smp" => arguments.iter().position(|word| tool_at(word) == "mix").map(|at| &arguments[at..]),
            _ => None,
        };
        let (path, arguments) = script.and_then(<[String]>::split_first).unwrap_or((first, arguments));
        Self { tool: tool_at(path), path, arguments, is_shell }
    }

    #[must_use]
    pub fn fixedness(&self) -> Option<Fixedness> {
        classify(self.tool, self.arguments)
    }

    #[must_use]
    pub fn is_download(&self) -> bool {
        matches!(self.tool, "curl" | "wget")
    }

    #[must_use]
    pub fn is_package_manager(&self) -> bool {
        let installs = self.fixedness().is_some() && !self.is_download();
        !self.is_shell && (installs || is_listed(PACKAGE_MANAGERS, self.tool))
    }

    /// Returns whether it runs the build backend of a Python project, for pip, Poetry, PDM or uv's isolated builds.
    #[must_use]
    pub fn is_python_build(&self) -> bool {
        self.tool == "_in_process"
            || self.tool == "python" && self.path.contains("/builds-v")
            || self.arguments.iter().any(|word| word.contains("<pip-setuptools-caller>"))
    }

    /// Returns whether it builds a wheel that is not editable, or compiles a source file.
    #[must_use]
    pub fn builds_code(&self) -> bool {
        let has = |option: &str| self.arguments.iter().any(|word| word == option);
        let calls_hook = self.arguments.iter().any(|word| word.contains("backend.build_wheel("));
        let builds_wheel = self.is_python_build() && (has("build_wheel") || calls_hook);
        builds_wheel || has("-c") && has("-o") || has("--crate-name")
    }

    /// Returns whether it is one of the programs to which `parent` leaves its downloads.
    #[must_use]
    pub fn fetches_for(&self, parent: &Self) -> bool {
        let is_own = match parent.tool {
            "apt" | "apt-get" => self.path.contains("/apt/methods/"),
            "playwright" => self.path.contains("playwright"),
            "dotnet" => self.tool == "dotnet",
            _ => false,
        };
        is_own || is_listed("git git-remote-http git-remote-https ssh", self.tool)
    }

    /// Names the tool and its subcommand. Other arguments may hold a password.
    #[must_use]
    pub fn name(&self) -> String {
        name_command(self.path.rsplit('/').next().unwrap_or_default(), self.arguments)
    }
}

pub(super) fn name_command(program: &str, arguments: &[String]) -> String {
    let is_subcommand = |word: &&String| word.bytes().all(|letter| letter.is_ascii_lowercase());
    match arguments.first().filter(is_subcommand) {
        Some(subcommand) => format!("{program} {subcommand}"),
        None => program.to_owned(),
    }
}

/// Returns the script or module that an interpreter runs, and its arguments. None if the code is an argument.
fn script_of<'a>(interpreter: &str, mut words: &'a [String]) -> Option<&'a [String]> {
    let (inline, with_value) = match interpreter {
        "python" | "pypy" => ("c", "-W -X"),
        "node" | "nodejs" => ("ep", "-r --require --import --loader --experimental-loader"),
        "ruby" => ("e", "-I -r"),
        "php" => ("r", "-d -c"),
        _ => ("c", "-o"),
    };
    while let Some((option, rest)) = words.split_first().filter(|(word, _)| word.starts_with('-')) {
        let is_short = !option.starts_with("--");
        if is_listed("--eval --print", option) || is_short && option.ends_with(|last| inline.contains(last)) {
            return None;
        }
        words = rest.get(usize::from(is_listed(with_value, option))..)?;
    }
    Some(words)
}

fn tool_at(path: &str) -> &str {
    let file = path.rsplit('/').next().unwrap_or(path);
    let stem = file.rsplit_once('.').filter(|(_, ending)| is_listed("js cjs mjs phar py", ending));
    let name = stem.map_or(file, |(stem, _)| stem);
    match name.trim_end_matches(|c: char| c.is_ascii_digit() || ".-".contains(c)) {
        "npm-cli" => "npm",
        "npx-cli" => "npx",
        "yarnpkg" => "yarn",
        "bundler" => "bundle",
        "__pip-runner__" => "pip",
        "cli" if path.contains("playwright") => "playwright",
        // Go's compiler runs nothing of what it reads.
        "compile" | "asm" | "link" if path.contains("/pkg/tool/") => "go",
        name => name,
    }
}
