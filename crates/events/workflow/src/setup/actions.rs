//! The published actions that do nothing but install tools and packages, and the inputs with which they are fixed.

use domain::{Action, ActionSource};

use super::Obstacle;
use super::installs::USE_IMAGE;
use super::versions::{is_exact, is_exact_rust, is_moving_alias};
use crate::steps::input_variable;

/// How an action chooses its version. Each variant holds the name of the input that it goes by.
#[derive(Debug, Clone, Copy)]
enum Choice {
    /// It takes any fitting version from the tool cache, before it asks a server.
    ToolCache(&'static str),
    /// It asks a server for the newest version that fits.
    Newest(&'static str),
    /// The same, but without the input it takes an exact version from a tracked file.
    NewestOrTracked(&'static str),
    Rustup,
    Ruby,
    Beam,
    NamedTools,
    /// It has its own list of versions, or only runs a package manager, which the trace shows.
    Itself,
    /// It installs dependencies that nothing fixes.
    Floats,
}

use Choice::{Beam, Floats, Itself, NamedTools, Newest, NewestOrTracked, Ruby, Rustup, ToolCache};

const SETUP_ACTIONS: [(&str, Choice); 35] = [
    ("actions-rs/toolchain", Rustup),
    ("actions-rust-lang/setup-rust-toolchain", Rustup),
    ("actions/setup-dotnet", NewestOrTracked("dotnet-version")),
    ("actions/setup-go", ToolCache("go-version")),
    ("actions/setup-java", ToolCache("java-version")),
    ("actions/setup-node", ToolCache("node-version")),
    ("actions/setup-python", ToolCache("python-version")),
    ("arduino/setup-protoc", Newest("version")),
    ("arduino/setup-task", Newest("version")),
    ("astral-sh/setup-uv", Newest("version")),
    ("azure/setup-helm", Newest("version")),
    ("azure/setup-kubectl", Newest("version")),
    ("bahmutov/npm-install", Itself),
    ("conda-incubator/setup-miniconda", Floats),
    ("dart-lang/setup-dart", Newest("sdk")),
    ("deadsnakes/action", Floats),
    ("denoland/setup-deno", Newest("deno-version")),
    ("dtolnay/rust-toolchain", Rustup),
    ("erlef/setup-beam", Beam),
    ("extractions/setup-just", Newest("just-version")),
    ("hashicorp/setup-terraform", Newest("terraform_version")),
    ("haskell-actions/setup", Floats),
    ("julia-actions/setup-julia", Newest("version")),
    ("lukka/get-cmake", Itself),
    ("mamba-org/setup-micromamba", Floats),
    ("oven-sh/setup-bun", Newest("bun-version")),
    ("pdm-project/setup-pdm", Floats),
    ("pnpm/action-setup", NewestOrTracked("version")),
    ("ramsey/composer-install", Itself),
    ("ruby/setup-ruby", Ruby),
    ("shivammathur/setup-php", Floats),
    ("snok/install-poetry", Floats),
    ("subosito/flutter-action", Newest("flutter-version")),
    ("swatinem/rust-cache", Itself),
    ("taiki-e/install-action", NamedTools),
];

#[derive(Debug, Clone)]
pub(super) struct SetupAction {
    name: &'static str,
    choice: Choice,
    git_ref: String,
}

impl SetupAction {
    pub(super) fn find(action: &Action) -> Option<Self> {
        let ActionSource { repository, git_ref, .. } = match action {
            Action::Program(program) if program.path.is_empty() => program.source.as_ref()?,
            Action::Composite { source, path, .. } if path.is_empty() => source.as_ref()?,
            _ => return None,
        };
        let repository = repository.to_ascii_lowercase();
        let wanted = repository.strip_prefix("https://github.com/").unwrap_or(&repository);
        let (name, choice) = SETUP_ACTIONS.into_iter().find(|(name, _)| *name == wanted)?;
        Some(Self { name, choice, git_ref: git_ref.clone() })
    }

    /// `variables` hold the evaluated inputs, under the names that a program would get.
    pub(super) fn check_fixed(&self, variables: &[(String, String)]) -> Result<(), Obstacle> {
        match self.advice(&Inputs(variables)) {
            Some(advice) => Err(Obstacle::Floating { command: self.name.to_owned(), advice }),
            None => Ok(()),
        }
    }

    /// Returns what would fix the action. None if it is fixed.
    fn advice(&self, inputs: &Inputs<'_>) -> Option<String> {
        let exact_unless = |is_fixed: bool, input: &str| {
            (!is_fixed).then(|| format!("set `{input}` to an exact version, such as 1.2.3"))
        };
        let is_exact_or_empty = |input: &str| inputs.get(input).lines().all(is_exact);

        match self.choice {
            ToolCache(_) if inputs.get("check-latest").eq_ignore_ascii_case("true") => {
                Some("leave out `check-latest`".to_owned())
            }
            ToolCache(_) if !inputs.get("pip-install").is_empty() => Some("run pip in a step".to_owned()),
            ToolCache(input) if inputs.get(input).lines().any(is_moving_alias) => {
                Some(format!("set `{input}` to a number"))
            }
            ToolCache(_) => exact_unless(is_exact_or_empty("pip-version"), "pip-version"),
            Newest(input) => exact_unless(is_exact(inputs.get(input)), input),
            NewestOrTracked(_) if inputs.installs_globally() => {
                Some("list the packages of `run_install` in pnpm-lock.yaml".to_owned())
            }
            NewestOrTracked(input) => exact_unless(is_exact_or_empty(input), input),
            // The branches of dtolnay's action that are named after a release have no such input.
            Rustup if inputs.get("toolchain").is_empty() && self.name.starts_with("dtolnay/") => {
                exact_unless(is_exact_rust(&self.git_ref), "toolchain")
            }
            Rustup => exact_unless(inputs.get("toolchain").split(',').all(is_exact_rust), "toolchain"),
            Ruby => inputs.floating_for_ruby().and_then(|input| exact_unless(false, input)),
            Beam => (inputs.get("version-type") != "strict").then(|| "set `version-type: strict`".to_owned()),
            NamedTools => (inputs.get("fallback") != "none").then(|| "set `fallback: none`".to_owned()),
            Itself => None,
            Floats => Some(USE_IMAGE.to_owned()),
        }
    }
}

struct Inputs<'a>(&'a [(String, String)]);

impl Inputs<'_> {
    fn get(&self, input: &str) -> &str {
        let variable = input_variable(input);
        self.0.iter().rfind(|(name, _)| *name == variable).map_or("", |(_, value)| value.trim())
    }

    /// A trace cannot tell such an install of `pnpm/action-setup` from that of pnpm itself.
    fn installs_globally(&self) -> bool {
        let mut words = self.get("run_install").split(|c: char| !c.is_ascii_alphanumeric() && c != '-');
        words.any(|word| matches!(word, "-g" | "--global"))
    }

    /// `ruby/setup-ruby` has its own list of Ruby's releases, but not of daily builds and gems.
    fn floating_for_ruby(&self) -> Option<&'static str> {
        let is_daily = ["head", "debug", "asan"].iter().any(|end| self.get("ruby-version").ends_with(end));
        let floats = |input: &&str| {
            let version = self.get(input);
            !matches!(version, "" | "default" | "none" | "Gemfile.lock") && !is_exact(version)
        };
        if is_daily { Some("ruby-version") } else { ["rubygems", "bundler"].into_iter().find(floats) }
    }
}
