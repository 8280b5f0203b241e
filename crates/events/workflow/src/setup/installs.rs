//! Says what decides the files that an install fetches. The reader of scripts asks about a command as it is written, and
//! the judge of a trace about each program that has really run. Whatever is in doubt floats.

use super::arguments::{is_listed, operands};
use super::downloads::fetches_release;
use super::versions::{is_digest, is_exact, is_exact_rust};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fixedness {
    /// Its arguments name exact versions or digests, and no dependency floats.
    Fixed,
    /// It is fixed if it follows this file, and leaves it unchanged.
    Locked(LockFile),
    /// pip can be asked whether it still resolves the same.
    AskPip,
    /// apt can be asked whether it still resolves the same.
    AskApt,
    /// It fetches nothing itself. The programs that it starts count on their own.
    Indirect,
    /// Holds the advice that would fix it.
    Floating(&'static str),
}

use Fixedness::{AskApt, AskPip, Fixed, Floating, Indirect, Locked};

/// The names that a package manager's lock file can have, separated by spaces. It is shown as the first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LockFile(&'static str);

impl LockFile {
    pub const NPM: Self = Self("package-lock.json npm-shrinkwrap.json");

    /// Only the end counts, because Bundler names a lock file after its Gemfile.
    #[must_use]
    pub fn matches(self, path: &std::path::Path) -> bool {
        let path = path.as_os_str().as_encoded_bytes();
        self.0.split(' ').any(|name| path.ends_with(name.as_bytes()))
    }
}

impl std::fmt::Display for LockFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.0.split(' ').next().unwrap_or_default())
    }
}

pub(super) const USE_IMAGE: &str = "put these packages into the job's image";
const NAME_VERSION: &str = "name an exact version, such as 1.2.3";
const NAME_RELEASE: &str = "download a release whose address has an exact version";
pub(super) const RUNS_INSTALLER: &str =
    "download the release itself instead of an installer, or use a set-up action";

/// With one of these, a package manager for Node.js may depart from its lock file and leave no sign of that.
const LOCK_BYPASSES: &str = "--no-save --save=false --no-package-lock --package-lock=false --no-shrinkwrap --no-lockfile \
    --lockfile=false --pure-lockfile --resolution-only";
const UPGRADES: &str =
    "-U -P --upgrade --upgrade-package --upgrade-group --skip-lock --no-lock --frozen-lockfile";

/// Returns None for a command that is neither an install nor a download.
#[must_use]
pub fn classify(program: &str, arguments: &[String]) -> Option<Fixedness> {
    let call = Call { arguments, operands: operands(program, arguments) };
    match program {
        "npm" | "pnpm" | "yarn" | "bun" => call.for_node(program),
        "corepack" => call.for_corepack(),
        "pip" | "pip3" => call.for_pip(),
        "uv" => call.for_uv(),
        "poetry" | "pdm" | "pipenv" => call.for_python_project(program),
        "cargo" => call.for_cargo(),
        "rustup" => call.for_rustup(),
        "go" => call.for_go(),
        "curl" | "wget" => Some(fixed_if(fetches_release(program, arguments), NAME_RELEASE)),
        _ => call.for_others(program),
    }
}

fn fixed_if(is_fixed: bool, advice: &'static str) -> Fixedness {
    if is_fixed { Fixed } else { Floating(advice) }
}

fn locked_if(is_locked: bool, names: &'static str, advice: &'static str) -> Fixedness {
    if is_locked { Locked(LockFile(names)) } else { Floating(advice) }
}

fn all(operands: &[&str], holds: impl Fn(&str) -> bool) -> bool {
    !operands.is_empty() && operands.iter().all(|operand| holds(operand))
}

/// Returns whether the package is written as `NAME@VERSION`.
fn has_exact_version(package: &str) -> bool {
    package.rsplit_once('@').is_some_and(|(_, version)| is_exact(version) || is_digest(version))
}

/// These packages bundle their dependencies. An alias such as `pnpm@npm:other` installs another package.
fn is_package_manager(package: &str) -> bool {
    let (name, version) = package.split_once('@').unwrap_or((package, ""));
    is_listed("npm pnpm yarn corepack", name) && !version.contains([':', '/'])
}

fn is_exact_requirement(requirement: &str) -> bool {
    requirement.split_once("==").is_some_and(|(_, version)| !version.contains(['*', ',']))
}

fn names_branch(argument: &str) -> bool {
    let address = argument.split('#').next().unwrap_or(argument);
    address.contains("git+") && !address.rsplit('@').next().is_some_and(is_digest)
}

struct Call<'a> {
    arguments: &'a [String],
    operands: Vec<&'a str>,
}

impl Call<'_> {
    /// An option counts with any value, unless the list gives one.
    fn has(&self, options: &str) -> bool {
        let is_wanted = |word: &str| is_listed(options, word.split('=').next().unwrap_or(word));
        self.arguments.iter().any(|word| is_listed(options, word) || is_wanted(word))
    }

    fn value(&self, options: &str) -> Option<&str> {
        self.arguments.iter().enumerate().find_map(|(at, word)| match word.split_once('=') {
            Some((name, value)) => is_listed(options, name).then_some(value),
            None => self.arguments.get(at + 1).filter(|_| is_listed(options, word)).map(String::as_str),
        })
    }

    fn for_node(&self, program: &str) -> Option<Fixedness> {
        let (names, advice) = match program {
            "npm" => (LockFile::NPM.0, "list the packages in package-lock.json, and run `npm ci`"),
            "pnpm" => ("pnpm-lock.yaml", "list the packages in pnpm-lock.yaml, and use --frozen-lockfile"),
            "yarn" => ("yarn.lock", "list the packages in yarn.lock, and use --frozen-lockfile"),
            _ => ("bun.lock bun.lockb", "list the packages in bun.lock, and use --frozen-lockfile"),
        };
        let follows_lock = !self.has(LOCK_BYPASSES) && !self.has("-g --global");
        let advice =
            if self.has(LOCK_BYPASSES) { "leave out the option that ignores the lock file" } else { advice };
        // Corepack fetches these two when they first run. The files that it leaves show whether package.json has decided.
        let is_of_corepack = matches!(program, "pnpm" | "yarn");
        let operands = match self.operands[..] {
            ["recursive" | "multi" | "m", ref rest @ ..] if program == "pnpm" => rest,
            ref whole => whole,
        };

        Some(match operands[..] {
            [] if self.has("-v --version") => return is_of_corepack.then_some(Fixed),
            ["config" | "cache" | "store", ..] if is_of_corepack && !self.operands.contains(&"add") => Fixed,
            ["ci" | "clean-install", ..] | ["fetch", ..] | ["workspaces", "focus", ..] => {
                Locked(LockFile(names))
            }
            [] if program == "yarn" => locked_if(follows_lock, names, advice),
            ["install", ..] if program == "yarn" => locked_if(follows_lock, names, advice),
            ["install" | "i"] => locked_if(follows_lock, names, advice),
            ["install" | "i" | "add", ref packages @ ..]
                if self.has("-g --global") && all(packages, is_package_manager) =>
            {
                fixed_if(all(packages, has_exact_version), "name an exact version, as in pnpm@9.1.0")
            }
            ["install" | "i" | "add", ..] => Floating(advice),
            ["global" | "update" | "upgrade" | "up" | "dlx", ..] => Floating(advice),
            ["playwright", ..] | ["exec", "playwright" | "cypress", ..] => self.for_browser_launcher(),
            _ => return None,
        })
    }

    fn for_browser_launcher(&self) -> Fixedness {
        self.floating_browser().unwrap_or(Indirect)
    }

    /// Playwright's own builds follow from its version. These come from their makers.
    fn floating_browser(&self) -> Option<Fixedness> {
        let is_branded = |word: &String| word.starts_with("chrome") || word.starts_with("msedge");
        self.arguments.iter().any(is_branded).then_some(Floating("install `chromium` instead"))
    }

    fn for_corepack(&self) -> Option<Fixedness> {
        match self.operands[..] {
            ["enable", ..] => Some(Indirect),
            ["install" | "prepare", ref packages @ ..] => {
                Some(fixed_if(packages.iter().all(|package| has_exact_version(package)), NAME_VERSION))
            }
            _ => None,
        }
    }

    fn for_pip(&self) -> Option<Fixedness> {
        Some(match self.operands[..] {
            ["install", ..] if self.arguments.iter().any(|word| names_branch(word)) => {
                Floating("name a commit of the git repository")
            }
            ["install", ..] => AskPip,
            ["download" | "wheel", ..] => fixed_if(self.has("--require-hashes"), "use --require-hashes"),
            _ => return None,
        })
    }

    fn for_uv(&self) -> Option<Fixedness> {
        const ADVICE: &str =
            "list the packages in uv.lock and run `uv sync --locked`, or use --require-hashes";
        Some(match self.operands[..] {
            ["sync", ..] => locked_if(!self.has(UPGRADES), "uv.lock", "leave out the option that upgrades"),
            ["run", "playwright", ..] => self.floating_browser().unwrap_or(Locked(LockFile("uv.lock"))),
            ["venv", ..] => fixed_if(!self.has("--seed"), "leave out --seed"),
            // Each release of uv has its own list of Python's builds.
            ["python", "install", ..] => Fixed,
            ["pip", "install" | "sync", ref packages @ ..] => {
                let is_closed = self.has("--no-deps") && all(packages, is_exact_requirement);
                fixed_if(self.has("--require-hashes") || is_closed, ADVICE)
            }
            ["tool", "install", ..] => Floating("list the tool in uv.lock, and run `uv sync --locked`"),
            _ => return None,
        })
    }

    fn for_python_project(&self, program: &str) -> Option<Fixedness> {
        let ["install" | "sync", ref packages @ ..] = self.operands[..] else { return None };
        let follows_lock = !self.has(UPGRADES);
        Some(match program {
            "poetry" => Locked(LockFile("poetry.lock")),
            "pdm" => locked_if(follows_lock, "pdm.lock", "commit pdm.lock, and run `pdm sync`"),
            _ => {
                let advice = "list the packages in Pipfile.lock, and run `pipenv sync`";
                locked_if(follows_lock && packages.is_empty(), "Pipfile.lock", advice)
            }
        })
    }

    fn for_cargo(&self) -> Option<Fixedness> {
        const ADVICE: &str = "run `cargo install` with --locked and an exact --version";
        let is_locked = self.has("--locked --frozen");
        Some(match self.operands[..] {
            ["fetch", ..] => Locked(LockFile("Cargo.lock")),
            ["install", ..] if self.has("--path") => locked_if(is_locked, "Cargo.lock", "use --locked"),
            ["install", ..] if self.has("--git") => fixed_if(
                is_locked && self.value("--rev").is_some_and(is_digest),
                "use --locked, and a commit as --rev",
            ),
            ["install", ref crates @ ..] => {
                let has_version = self.value("--version --vers").is_some_and(is_exact);
                fixed_if(is_locked && (has_version || all(crates, has_exact_version)), ADVICE)
            }
            ["binstall", ..] => Floating(ADVICE),
            _ => return None,
        })
    }

    fn for_rustup(&self) -> Option<Fixedness> {
        match self.operands[..] {
            // These come from the release that is installed.
            ["component" | "target", "add", ..] => Some(Fixed),
            ["toolchain", "install" | "add", ref toolchains @ ..]
            | ["override", "set", ref toolchains @ ..]
            | ["install" | "default" | "update", ref toolchains @ ..] => {
                Some(fixed_if(all(toolchains, is_exact_rust), "name an exact toolchain, such as 1.80.0"))
            }
            _ => None,
        }
    }

    fn for_go(&self) -> Option<Fixedness> {
        const ADVICE: &str = "run `go install` with an exact version, such as @v1.2.3";
        Some(match self.operands[..] {
            // Go fetches the exact toolchain that go.mod names.
            ["version" | "env", ..] => Fixed,
            ["install", ref packages @ ..] | ["mod", "download", ref packages @ ..] => {
                match self.arguments.iter().any(|word| word.contains('@')) {
                    true => fixed_if(all(packages, has_exact_version), ADVICE),
                    false => Locked(LockFile("go.mod")),
                }
            }
            ["get", ..] => Floating("list the modules in go.mod, and run `go mod download`"),
            _ => return None,
        })
    }

    fn for_others(&self, program: &str) -> Option<Fixedness> {
        Some(match (program, &self.operands[..]) {
            ("apt" | "apt-get", ["install" | "update", ..]) => AskApt,
            ("apt" | "apt-get", ["upgrade" | "dist-upgrade" | "full-upgrade" | "build-dep", ..]) => {
                Floating("name the packages in `apt-get install`")
            }
            ("add-apt-repository" | "apt-add-repository", _) | ("apt-key", ["adv", ..]) => {
                Floating("commit the source's list and key, and copy them to /etc/apt")
            }
            ("apk" | "dnf" | "microdnf" | "yum" | "zypper" | "brew" | "mamba" | "micromamba", _)
            | ("conda", ["create" | "install" | "env", ..]) => Floating(USE_IMAGE),
            ("pipx" | "pip-sync" | "tox" | "venv" | "virtualenv" | "ensurepip" | "dpkg", _) => Indirect,
            ("npx", _) => self.for_browser_launcher(),
            ("playwright", ["install" | "install-deps", ..]) => self.floating_browser().unwrap_or(Fixed),
            // They fetch the binary of their own version, and the headers of the running Node.js.
            ("cypress", ["install", ..]) | ("node-gyp", _) => Fixed,
            ("bundle", [] | ["install", ..]) if !self.has("-v --version") => {
                Locked(LockFile("Gemfile.lock gemfile.lock gems.locked"))
            }
            ("gem", ["install", gems @ ..]) => {
                let is_closed = self.has("--ignore-dependencies") || gems == ["bundler"];
                let has_version = self.value("-v --version").is_some_and(is_exact);
                match is_closed {
                    true => fixed_if(has_version, "name an exact --version"),
                    false => Floating("list the gems in Gemfile.lock, and run `bundle install`"),
                }
            }
            ("bundle" | "gem", ["update", ..]) => Floating("commit Gemfile.lock, and run `bundle install`"),
            ("composer", ["install", ..]) => Locked(LockFile("composer.lock")),
            ("composer", ["update" | "require" | "global", ..]) => {
                Floating("list the packages in composer.lock, and run `composer install`")
            }
            ("dotnet", ["restore", ..]) => Locked(LockFile("packages.lock.json")),
            ("dotnet", ["tool", "restore", ..]) => Locked(LockFile("dotnet-tools.json")),
            ("dotnet", ["tool", "install", ..]) => {
                fixed_if(self.value("--version").is_some_and(is_exact), "use an exact --version")
            }
            ("mix", ["deps.get", ..]) => Locked(LockFile("mix.lock")),
            ("mix", ["local.hex" | "local.rebar", ..]) => Floating(USE_IMAGE),
            _ => return None,
        })
    }
}
