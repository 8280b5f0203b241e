//! Recognises the commands of git whose result does not depend on the commit or the branch. Installers of hooks, such as
//! husky, run them, and the specification of a gem lists its files.

/// What a process can learn from the files in `.git`.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Use {
    /// The repository's settings, and where it is.
    Settings,
    /// The names of the tracked files.
    Names,
    Anything,
}

/// The options of `git rev-parse` that only ask where the repository is.
const PLACE_OPTIONS: [&str; 8] = [
    "--absolute-git-dir",
    "--git-common-dir",
    "--git-dir",
    "--is-inside-work-tree",
    "--path-format=absolute",
    "--show-cdup",
    "--show-prefix",
    "--show-toplevel",
];

pub(super) fn use_of_repository(pid: i32) -> Use {
    let line = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    use_by(&Vec::from_iter(line.split_terminator('\0')))
}

fn use_by(words: &[&str]) -> Use {
    let Some((program, mut arguments)) = words.split_first() else { return Use::Anything };
    while let ["-C" | "-c", _, rest @ ..] = arguments {
        arguments = rest;
    }
    // The settings of branches name the one that is checked out.
    let shows_branches = |word: &&str| {
        ["-l", "--list", "list", "--get-regexp", "--blob"].contains(word) || word.contains("branch.")
    };
    let keeps_to_names = |word: &&str| !word.starts_with('-') || ["-z", "--"].contains(word);
    match arguments {
        _ if program.rsplit('/').next() != Some("git") => Use::Anything,
        ["config", rest @ ..] if !rest.iter().any(shows_branches) => Use::Settings,
        ["rev-parse", "--git-path", "hooks"] => Use::Settings,
        ["rev-parse", options @ ..] if options.iter().all(|option| PLACE_OPTIONS.contains(option)) => {
            Use::Settings
        }
        ["ls-files", rest @ ..] if rest.iter().all(keeps_to_names) => Use::Names,
        _ => Use::Anything,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_settings_places_and_names_are_independent_of_the_commit() {
        for (line, expected) in [
            ("git config core.hooksPath .husky/_", Use::Settings),
            ("/usr/bin/git -C web rev-parse --show-toplevel", Use::Settings),
            ("git rev-parse", Use::Settings),
            ("git rev-parse --git-dir HEAD", Use::Anything),
            ("git config --list", Use::Anything),
            ("git ls-files -z -- lib", Use::Names),
            ("git ls-files --stage", Use::Anything),
            ("git describe", Use::Anything),
            ("cat config .git/HEAD", Use::Anything),
        ] {
            assert_eq!(use_by(&Vec::from_iter(line.split(' '))), expected, "{line}");
        }
    }
}
