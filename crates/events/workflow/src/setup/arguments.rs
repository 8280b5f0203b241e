//! Finds the program and the subcommand among a command's words. An option that is not known may take the next word as its
//! value, so no word after it is surely either.

/// Stands for the operands that follow an unknown option. No subcommand has this name.
const UNKNOWN: &str = "?";

/// The options of some programs. Each list is separated by spaces.
struct Options {
    programs: &'static str,
    flags: &'static str,
    with_value: &'static str,
}

const OPTIONS: [Options; 19] = [
    Options {
        programs: "apt apt-get",
        flags: "-y -q -f -m -u --yes --assume-yes --quiet --no-install-recommends --no-install-suggests --fix-missing",
        with_value: "-o -t",
    },
    Options { programs: "apk", flags: "-q -U --quiet --no-cache --update --no-progress", with_value: "" },
    Options { programs: "dnf microdnf yum", flags: "-y -q --assumeyes --quiet --refresh", with_value: "" },
    Options { programs: "zypper", flags: "-n -q --non-interactive --quiet", with_value: "" },
    Options {
        programs: "npm",
        flags: "-g --global --silent --quiet --ignore-scripts --no-audit --no-fund",
        with_value: "-C -w --prefix --workspace --omit --include --registry --cache --loglevel",
    },
    Options { programs: "npx", flags: "-y --yes --no-install", with_value: "" },
    Options {
        programs: "pnpm",
        flags: "-g -r -w --global --recursive --silent --frozen-lockfile --prefer-offline --ignore-scripts",
        with_value: "-C -F --dir --filter --store-dir --registry --reporter",
    },
    Options {
        programs: "yarn bun",
        flags: "--silent --frozen-lockfile --immutable",
        with_value: "--cwd --network-timeout --cache-folder --registry",
    },
    Options {
        programs: "pip pip3",
        flags: "-q -v --quiet --no-cache-dir --disable-pip-version-check",
        with_value: "",
    },
    Options {
        programs: "uv",
        flags: "-q -v --quiet --frozen --locked --no-sync --no-deps --system",
        with_value: "--directory --project",
    },
    Options {
        programs: "poetry composer",
        flags: "-n -q -v --quiet --no-interaction --no-ansi",
        with_value: "",
    },
    Options {
        programs: "cargo",
        flags: "-q -v -f --quiet --verbose --locked --force --no-default-features",
        with_value: "--version --features --root --bin",
    },
    Options {
        programs: "rustup",
        flags: "-q -v --quiet --verbose --no-self-update --force-non-host",
        with_value: "-c -t --component --target --profile",
    },
    Options { programs: "corepack", flags: "-g --global --activate", with_value: "" },
    Options { programs: "gem", flags: "-N --no-document --ignore-dependencies", with_value: "-v --version" },
    Options { programs: "git go", flags: "-v", with_value: "-C" },
    Options { programs: "sudo", flags: "-E -H -n --preserve-env", with_value: "" },
    Options {
        programs: "curl",
        flags: "-f -s -S -L -O -J -k -v -# --fail --silent --show-error --location --remote-name --tlsv1.2 --compressed \
                --create-dirs --no-progress-meter --retry-all-errors --retry-connrefused",
        with_value: "-o -m --output --output-dir --proto --retry --retry-delay --max-time --connect-timeout",
    },
    Options {
        programs: "wget",
        flags: "-q -c -N -nv -nc --quiet --no-verbose --continue --https-only --show-progress",
        with_value: "-O -P -t -T --output-document --directory-prefix --tries --timeout --progress",
    },
];

/// The modules that `python -m` may name. Any other may be the project's own.
const PYTHON_MODULES: &str = "ensurepip pdm pip pipenv pipx playwright poetry tox uv venv virtualenv";

pub(super) fn is_listed(list: &str, word: &str) -> bool {
    list.split_whitespace().any(|listed| listed == word)
}

/// Returns how many of the following words belong to an option. None if the option is not known.
pub(super) fn values_of(program: &str, option: &str) -> Option<usize> {
    let known = OPTIONS.iter().find(|options| is_listed(options.programs, program))?;
    if is_listed(known.flags, option) {
        return Some(0);
    }
    if option.starts_with("--") {
        let name = option.split('=').next()?;
        return is_listed(known.with_value, name).then_some(usize::from(name == option));
    }
    // Short options can be joined, and the last one's value can follow without a space.
    let rest =
        option.strip_prefix('-')?.trim_start_matches(|letter| is_listed(known.flags, &format!("-{letter}")));
    match rest.chars().next() {
        Some(letter) => {
            is_listed(known.with_value, &format!("-{letter}")).then_some(usize::from(rest.len() == 1))
        }
        None => Some(0),
    }
}

/// Returns the words that are surely neither options nor their values, followed by [`UNKNOWN`] if there may be more.
pub(super) fn operands<'a>(program: &str, arguments: &'a [String]) -> Vec<&'a str> {
    let mut found = Vec::new();
    let mut words = arguments.iter();
    while let Some(word) = words.next() {
        if !word.starts_with('-') {
            found.push(word.as_str());
        } else if let Some(count) = values_of(program, word) {
            words.by_ref().take(count).for_each(drop);
        } else if !(word.starts_with("--") && word.contains('=')) {
            found.extend(words.any(|later| !later.starts_with('-')).then_some(UNKNOWN));
            break;
        }
    }
    found
}

pub(super) fn is_assignment(word: &str) -> bool {
    word.split_once('=').is_some_and(|(name, _)| name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_'))
}

/// Leaves out what only starts a program: variables, `sudo`, `env` and a time limit. An unknown option of these stays.
pub(super) fn without_launchers(mut words: &[String]) -> &[String] {
    while let Some((first, rest)) = words.split_first() {
        let is_flag = |word: &&String| values_of(first, word) == Some(0);
        words = match first.as_str() {
            "sudo" | "env" | "time" => &rest[rest.iter().take_while(is_flag).count()..],
            "timeout"
                if rest.first().is_some_and(|limit| limit.starts_with(|c: char| c.is_ascii_digit())) =>
            {
                &rest[1..]
            }
            _ if is_assignment(first) => rest,
            _ => break,
        };
    }
    words
}

pub(super) fn is_python(program: &str) -> bool {
    program.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.') == "python"
}

/// Returns the known module that Python's arguments start, and the module's arguments.
pub(super) fn python_module(arguments: &[String]) -> Option<(&str, &[String])> {
    let [option, module, rest @ ..] = arguments else { return None };
    (is_listed("-m -Im", option) && is_listed(PYTHON_MODULES, module)).then_some((module, rest))
}
