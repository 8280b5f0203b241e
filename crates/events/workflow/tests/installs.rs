//! Which installs are fixed.

use workflow::setup::{Fixedness, Process, split_script};

fn fixedness(line: &str) -> Option<Fixedness> {
    let argv: Vec<String> = line.split(' ').map(str::to_owned).collect();
    Process::from_argv(&argv).fixedness()
}

#[test]
fn exact_versions_without_floating_dependencies_are_fixed() {
    for line in [
        "cargo install --locked --version 1.2.3 tool",
        "cargo install tool@1.2.3 --locked",
        "go install -v example.com/tool@v1.2.3",
        "rustup toolchain install 1.80.0 --profile minimal -c clippy",
        "rustup default nightly-2024-05-01",
        "npm i -g pnpm@9.1.0",
        "corepack prepare yarn@4.1.0 --activate",
        "uv pip install --require-hashes -r requirements.txt",
        "node node_modules/.bin/playwright install --with-deps chromium",
        "curl -LO https://example.com/a/b/releases/download/jq-1.7/jq",
        "wget -qO- https://example.com/tool-v1.2.3.tar.gz",
    ] {
        assert_eq!(fixedness(line), Some(Fixedness::Fixed), "{line}");
    }
}

#[test]
fn whatever_asks_for_the_newest_floats() {
    for line in [
        "npm i -g tool@1.2.3",
        "npm i -g pnpm@npm:other@1.2.3",
        "npm install tool",
        "npm install --no-package-lock",
        "npm install --unknown tool",
        "pnpm add tool",
        "yarn global add tool",
        "cargo install tool --version 1.2.3",
        "cargo install tool --locked --version ^1.2.3",
        "cargo install --locked --git https://example.com/a --branch main",
        "go install example.com/tool@latest",
        "go install example.com/tool@v1.2",
        "rustup toolchain install stable",
        "rustup update",
        "uv sync --upgrade",
        "uv pip install -r requirements.txt",
        "pip install git+https://example.com/a@main",
        "apt-get -y upgrade",
        "apk add jq",
        "bundle update",
        "composer update",
        "npx playwright install chrome",
        "curl -LO https://example.com/a/b/releases/latest/download/tool-1.2.3.tgz",
        "curl -LO https://example.com/a/b/releases/download/nightly/tool-1.2.3.tgz",
        "wget https://10.1.2.3/tool.tgz",
    ] {
        assert!(matches!(fixedness(line), Some(Fixedness::Floating(_))), "{line}");
    }
}

#[test]
fn install_names_its_lock_file_behind_any_interpreter() {
    for (line, name) in [
        (
            "node --no-warnings /usr/lib/node_modules/npm/bin/npm-cli.js install --omit dev",
            "package-lock.json",
        ),
        ("/usr/bin/node /opt/pnpm/bin/pnpm.cjs i --frozen-lockfile", "pnpm-lock.yaml"),
        ("node pnpm.cjs recursive install", "pnpm-lock.yaml"),
        ("node .yarn/releases/yarn-4.1.0.cjs", "yarn.lock"),
        ("/opt/uv/bin/uv sync --locked --group dev", "uv.lock"),
        ("python3.12 -W ignore -m poetry install", "poetry.lock"),
        ("ruby3.1 /usr/bin/bundle3.1 install --jobs 4", "Gemfile.lock"),
        ("php -d memory_limit=-1 composer.phar install", "composer.lock"),
        ("/erts/beam.smp -- -root /erlang -extra /elixir/bin/mix deps.get", "mix.lock"),
        ("go mod download", "go.mod"),
    ] {
        assert!(
            matches!(fixedness(line), Some(Fixedness::Locked(file)) if file.to_string() == name),
            "{line}"
        );
    }
    assert_eq!(fixedness("sh -c npm ci"), None);
}

#[test]
fn script_is_split_before_its_first_floating_install() {
    for floating in ["npm i -g tool", "curl -sSf https://example.com/v1.2.3/install.sh | sh"] {
        let split = split_script(&format!("npm ci\n{floating}\npip install a")).unwrap();
        assert_eq!(split.head, "npm ci\n");
        assert_eq!(split.rest, format!(":\n{floating}\npip install a"));
    }
}
