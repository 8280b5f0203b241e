//! The published actions that do nothing but install tools and packages.

use domain::Action;

const SETUP_ACTIONS: [&str; 35] = [
    "actions-rs/toolchain",
    "actions-rust-lang/setup-rust-toolchain",
    "actions/setup-dotnet",
    "actions/setup-go",
    "actions/setup-java",
    "actions/setup-node",
    "actions/setup-python",
    "arduino/setup-protoc",
    "arduino/setup-task",
    "astral-sh/setup-uv",
    "azure/setup-helm",
    "azure/setup-kubectl",
    "bahmutov/npm-install",
    "conda-incubator/setup-miniconda",
    "dart-lang/setup-dart",
    "deadsnakes/action",
    "denoland/setup-deno",
    "dtolnay/rust-toolchain",
    "erlef/setup-beam",
    "extractions/setup-just",
    "hashicorp/setup-terraform",
    "haskell-actions/setup",
    "julia-actions/setup-julia",
    "lukka/get-cmake",
    "mamba-org/setup-micromamba",
    "oven-sh/setup-bun",
    "pdm-project/setup-pdm",
    "pnpm/action-setup",
    "ramsey/composer-install",
    "ruby/setup-ruby",
    "shivammathur/setup-php",
    "snok/install-poetry",
    "subosito/flutter-action",
    "swatinem/rust-cache",
    "taiki-e/install-action",
];

pub(super) fn is_setup_action(action: &Action) -> bool {
    let source = match action {
        Action::Program(program) if program.path.is_empty() => program.source.as_ref(),
        Action::Composite { source, path, .. } if path.is_empty() => source.as_ref(),
        _ => None,
    };
    source.is_some_and(|source| {
        let name = source.repository.to_ascii_lowercase();
        SETUP_ACTIONS.contains(&name.strip_prefix("https://github.com/").unwrap_or(&name))
    })
}
