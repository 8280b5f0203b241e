//! Recognises scripts that do nothing but install. Whatever is in doubt is not such a script.

/// Each program with the subcommands that install. An empty list stands for the program without a subcommand.
const INSTALL_COMMANDS: [(&[&str], &[&str]); 21] = [
    (&["apt", "apt-get"], &["install", "update", "upgrade", "build-dep"]),
    (&["apk"], &["add", "update"]),
    (&["dnf", "microdnf", "yum"], &["install"]),
    (&["npm"], &["ci", "clean-install", "i", "install"]),
    (&["yarn"], &[]),
    (&["bun", "pnpm", "yarn"], &["i", "install"]),
    (&["corepack"], &["enable", "install", "prepare"]),
    (&["pip", "pip3", "pipx"], &["install"]),
    (&["venv"], &[""]),
    (&["uv"], &["sync", "venv", "pip install", "pip sync", "python install", "tool install"]),
    (&["pdm", "pipenv", "poetry"], &["install", "sync"]),
    (&["bundle"], &["install", "config"]),
    (&["composer", "gem"], &["install"]),
    (&["cargo"], &["fetch", "install"]),
    (
        &["rustup"],
        &["component add", "default", "install", "set", "target add", "toolchain install", "update"],
    ),
    (&["go"], &["install", "mod download"]),
    (&["dotnet"], &["restore"]),
    (&["mix"], &["deps.get", "local.hex", "local.rebar"]),
    (&["playwright"], &["install", "install-deps"]),
    (&["npx"], &["playwright install", "playwright install-deps"]),
    (&["conda", "mamba", "micromamba"], &["create", "install", "env create", "env update"]),
];

/// Commands that only affect the shell that runs the script.
const SHELL_COMMANDS: [&str; 3] = ["cd", "export", "set"];

pub(super) fn only_installs(script: &str) -> bool {
    let Some(commands) = split_commands(script) else { return false };
    let commands = Vec::from_iter(commands.iter().map(|words| essential_words(words)));
    let is_for_shell = |words: &[&str]| match words {
        ["source" | ".", file] => file.ends_with("/bin/activate"),
        [program, ..] => SHELL_COMMANDS.contains(program),
        [] => true,
    };
    commands.iter().any(|words| installs(words))
        && commands.iter().all(|words| installs(words) || is_for_shell(words))
}

fn installs(words: &[&str]) -> bool {
    let Some((program, rest)) = words.split_first() else { return false };
    let begins_with = |subcommand: &&str| rest.starts_with(&Vec::from_iter(subcommand.split_whitespace()));
    INSTALL_COMMANDS.iter().any(|(programs, subcommands)| {
        programs.contains(program)
            && (subcommands.iter().any(begins_with) || subcommands.is_empty() && rest.is_empty())
    })
}

/// Leaves out options, and what only starts the program: variables, `sudo`, a directory and `python -m`.
fn essential_words(words: &[String]) -> Vec<&str> {
    let is_prefix =
        |word: &&str| matches!(*word, "sudo" | "env") || word.starts_with('-') || word.contains('=');
    let mut words = words.iter().map(String::as_str).skip_while(is_prefix).peekable();
    let Some(path) = words.next() else { return Vec::new() };
    // Only a virtual environment's directory: a script of the repository may have any name.
    let mut program = path.rsplit_once("/bin/").map_or(path, |(_, name)| name);
    if program.starts_with("python") && words.next_if_eq(&"-m").is_some() {
        program = words.next().unwrap_or(program);
    }
    [program].into_iter().chain(words.filter(|word| !word.starts_with('-'))).collect()
}

/// Splits a script into commands, and these into words. Returns None if it uses more of the shell than quotes,
/// variables, `&&` and `;`.
fn split_commands(script: &str) -> Option<Vec<Vec<String>>> {
    if script.contains("$(") || script.contains('`') {
        return None;
    }
    let script = without_expressions(script).replace("\\\n", " ") + "\n";
    let (mut commands, mut words, mut word) = (Vec::new(), Vec::new(), String::new());
    let (mut characters, mut quote) = (script.chars().peekable(), None);
    while let Some(character) = characters.next() {
        match (quote, character) {
            (Some(open), _) if character == open => quote = None,
            (None | Some('"'), '\\') => word.extend(characters.next()),
            (Some(_), _) => word.push(character),
            (None, '"' | '\'') => quote = Some(character),
            (None, '#') if word.is_empty() => while characters.next_if(|next| *next != '\n').is_some() {},
            (None, '|' | '<' | '>' | '(' | ')') => return None,
            (None, '&') if characters.next_if_eq(&'&').is_none() => return None,
            (None, ' ' | '\t' | '\r' | '\n' | ';' | '&') => {
                words.extend((!word.is_empty()).then(|| std::mem::take(&mut word)));
                if matches!(character, '\n' | ';' | '&') {
                    commands.push(std::mem::take(&mut words));
                }
            }
            (None, _) => word.push(character),
        }
    }
    quote.is_none().then_some(commands)
}

/// Replaces each `${{ }}` with a word that is no command.
pub(crate) fn without_expressions(script: &str) -> String {
    let mut parts = script.split("${{");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| text + "?" + part.split_once("}}").map_or("", |(_, after)| after))
}

#[cfg(test)]
mod tests {
    use super::only_installs;

    #[test]
    fn install_commands_are_recognised() {
        for script in [
            "npm ci",
            "yarn --frozen-lockfile",
            "sudo apt-get -q update && sudo DEBIAN_FRONTEND=noninteractive apt-get install -y \\\n  jq # tools; make",
            "set -e\r\npython3.12 -m venv .venv\n. .venv/bin/activate\n.venv/bin/pip install 'a>=1' -r dev.txt\n",
            "python -m pip install tox==${{ matrix.tox || '4' }}",
            "cd web; pnpm install",
            "rustup toolchain install stable",
        ] {
            assert!(only_installs(script), "{script}");
        }
    }

    #[test]
    fn anything_else_is_not_an_install() {
        for script in [
            "",
            "cd web",
            "npm ci && npm test",
            "npm install-test",
            "yarn test",
            "yarn --cwd web test",
            "npm ci || true",
            "npm ci & make",
            "npm ci > log",
            "pip install $(./run-tests)",
            "pip install \"a\nmake",
            "./tools/npm install",
            "python setup.py install",
            "python -m pytest",
            "${{ matrix.command }} install",
            "source ./test.sh; npm ci",
        ] {
            assert!(!only_installs(script), "{script}");
        }
    }
}
