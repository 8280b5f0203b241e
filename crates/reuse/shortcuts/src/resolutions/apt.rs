//! Asks apt to simulate a set-up's commands, each against the packages that were installed before it.

use std::collections::BTreeSet;

use job_protocol::resolver_logs::{APT_PROGRAMS, AptCall};
use serde::{Deserialize, Serialize};

use super::{Change, Unprovable};

const INSTALLS: [&str; 7] =
    ["install", "reinstall", "upgrade", "dist-upgrade", "full-upgrade", "build-dep", "satisfy"];
/// The empty verb is that of `apt-get --version`.
const LOCAL_VERBS: [&str; 11] = [
    "",
    "remove",
    "purge",
    "autoremove",
    "autopurge",
    "clean",
    "autoclean",
    "distclean",
    "list",
    "show",
    "policy",
];
/// With any other option that takes a value, the value is taken for an unknown verb.
const OPTIONS_WITH_VALUE: [&str; 6] = ["-o", "--option", "-c", "--config-file", "-t", "--target-release"];

/// Empty if the set-up has not updated apt's lists. The lists of its image then fix each version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Questions {
    /// The different commands that have updated the lists.
    pub updates: Vec<Vec<String>>,
    /// The files of sources that they have read. A source that the set-up has removed again cannot be asked.
    pub sources: BTreeSet<String>,
    pub installs: Vec<Install>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Install {
    pub words: Vec<String>,
    /// dpkg's status before the command, without the lines of descriptions and lists of files.
    pub status: String,
    /// The name and version of each package that the command has really added or replaced.
    added: BTreeSet<String>,
}

impl Questions {
    /// # Errors
    /// Fails for a command that cannot be simulated.
    pub fn from_calls(calls: &[AptCall]) -> Result<Self, Unprovable> {
        if calls.last().is_none_or(|last| !last.words.is_empty()) {
            return Err(Unprovable::NoAptLog);
        }

        let mut questions = Self::default();
        for (call, next) in calls.iter().zip(&calls[1..]).filter(|(call, _)| !call.words.is_empty()) {
            match verb(&call.words) {
                Some("update") => questions.add_update(call),
                Some(verb) if INSTALLS.contains(&verb) => questions.add_install(call, &next.status),
                Some(verb) if LOCAL_VERBS.contains(&verb) => {}
                _ => return Err(Unprovable::AptCommand(call.words.join(" "))),
            }
        }
        Ok(questions)
    }

    fn add_update(&mut self, call: &AptCall) {
        self.sources.extend(call.sources.iter().cloned());
        if !self.updates.contains(&call.words) {
            self.updates.push(call.words.clone());
        }
    }

    fn add_install(&mut self, call: &AptCall, status_after: &str) {
        if self.updates.is_empty() {
            return;
        }

        let before = installed_packages(&call.status);
        let after = installed_packages(status_after);
        let added = after.difference(&before).map(|new| format!("{} {}", new.name, new.version)).collect();
        let status = call.status.split_inclusive('\n').filter(|line| !line.starts_with(' ')).collect();
        self.installs.push(Install { words: call.words.clone(), status, added });
    }
}

impl Install {
    /// `simulation` is the command's output with `--simulate`.
    ///
    /// # Errors
    /// Returns the first difference from what the command has really done.
    pub fn check(&self, simulation: &str) -> Result<(), Change> {
        let chosen: BTreeSet<_> = simulation.lines().filter_map(chosen_package).collect();
        if let Some(package) = chosen.difference(&self.added).next() {
            return Err(Change::AptAdds(package.clone()));
        }
        match self.added.difference(&chosen).next() {
            Some(package) => Err(Change::AptDrops(package.clone())),
            None => Ok(()),
        }
    }
}

/// Returns None for other programs than apt, and for a command that updates the lists in passing.
fn verb(words: &[String]) -> Option<&str> {
    let (program, arguments) = words.split_first()?;
    if !APT_PROGRAMS.contains(&program.as_str()) || arguments.iter().any(|word| is_update_option(word)) {
        return None;
    }

    let mut arguments = arguments.iter().map(String::as_str);
    while let Some(word) = arguments.next() {
        if OPTIONS_WITH_VALUE.contains(&word) {
            arguments.next();
        } else if !word.starts_with('-') {
            return Some(word);
        }
    }
    Some("")
}

fn is_update_option(word: &str) -> bool {
    let letters = word.strip_prefix('-').filter(|letters| letters.chars().all(char::is_alphabetic));
    letters.is_some_and(|letters| letters.contains('U'))
        || word == "--update"
        || word.to_ascii_lowercase().contains("apt::update=")
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Package<'a> {
    name: &'a str,
    version: &'a str,
    architecture: &'a str,
}

fn installed_packages(status: &str) -> BTreeSet<Package<'_>> {
    status.split("\n\n").filter_map(installed_package).collect()
}

fn installed_package(stanza: &str) -> Option<Package<'_>> {
    let field = |name: &str| stanza.lines().find_map(|line| line.strip_prefix(name));
    field("Status: ")
        .filter(|state| !state.ends_with("config-files") && !state.ends_with("not-installed"))?;
    Some(Package {
        name: field("Package: ")?,
        version: field("Version: ")?,
        architecture: field("Architecture: ")?,
    })
}

/// Returns the name and version in `Inst NAME[:ARCHITECTURE] [OLD] (NEW ORIGIN)`, unless it repeats the installed version.
fn chosen_package(line: &str) -> Option<String> {
    let (before, after) = line.strip_prefix("Inst ")?.split_once(" (")?;
    let name = before.split([' ', ':']).next()?;
    let version = after.split([' ', ')']).next()?;
    (!before.ends_with(&format!(" [{version}]"))).then(|| format!("{name} {version}"))
}
