//! Words that no tracked file may contain, whatever its language.
//!
//! This file assembles the words with `concat!`, so that it does not contain them either.

use crate::patterns::regex;
use crate::source::line_of;
use crate::tree::File;
use crate::violation::Violation;

/// Servers of packages and images. Each machine's configuration decides which one to use, never this
/// repository.
const REGISTRIES: &[&str] = &[
    concat!("index.", "crates.io"),
    concat!("static.", "crates.io"),
    concat!("deb.", "debian.org"),
    concat!("security.", "debian.org"),
    concat!("snapshot.", "debian.org"),
    concat!("archive.", "ubuntu.com"),
    concat!("pypi.", "org"),
    concat!("files.", "pythonhosted.org"),
    concat!("registry.", "npmjs.org"),
    concat!("proxy.", "golang.org"),
    concat!("registry-1.", "docker.io"),
    concat!("index.", "docker.io"),
    concat!("auth.", "docker.io"),
];

/// Directories that exist only on a developer's machine.
const MACHINE_PATHS: &[&str] = &[concat!("/wo", "rk/"), concat!("/ro", "ot/")];

/// Markers of unfinished work, with the punctuation that distinguishes them from ordinary words.
const UNFINISHED_WORK: &str =
    concat!(r"\b(TO", r"DO|FIX", r"ME|XX", r"X)\b|\b(to", r"do|unimpl", r"emented)!");

/// Reports names of package and image registries.
pub fn registries(file: &File) -> Vec<Violation> {
    let text = file.text.to_ascii_lowercase();
    let mut found = Vec::new();
    for name in REGISTRIES {
        for (at, _) in text.match_indices(name) {
            let what = format!("names the registry {name}: leave the choice to the machine's configuration");
            found.push(Violation::new(&file.path, line_of(&text, at), what));
        }
    }
    found
}

/// Reports paths that exist only on a developer's machine.
pub fn machine_paths(file: &File) -> Vec<Violation> {
    let text = &file.text;
    let mut found = Vec::new();
    for path in MACHINE_PATHS {
        for (at, _) in text.match_indices(path) {
            // Inside a longer path, it is just a directory with that name.
            let inside = text[..at].ends_with(|c: char| c.is_alphanumeric() || "_-.$}>*~)".contains(c));
            if !inside {
                let what = format!(
                    "names {path}, which exists only on one machine: use a relative path or a parameter"
                );
                found.push(Violation::new(&file.path, line_of(text, at), what));
            }
        }
    }
    found
}

/// Reports markers of unfinished work in comments and macros. Unfinished work belongs in an issue.
pub fn unfinished_work(file: &File) -> Vec<Violation> {
    let pattern = regex(UNFINISHED_WORK);
    let violation = |m: regex::Match<'_>| {
        let what = format!("contains {}: do it now, or open an issue", m.as_str());
        Violation::new(&file.path, line_of(&file.text, m.start()), what)
    };
    // The Test Anything Protocol marks expected failures with such a word.
    let is_tool_output =
        file.path.starts_with("crates/output/diagnosis/tests/logs/") && !file.path.ends_with(".md");
    pattern.find_iter(&file.text).filter(|_| !is_tool_output).map(violation).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_registry_is_reported() {
        for name in REGISTRIES {
            let file = File::sample("scripts/a.sh", &format!("x\ncurl https://{}/y\n", name.to_uppercase()));
            assert_eq!(registries(&file).iter().map(|v| v.line).collect::<Vec<_>>(), [2], "{name}");
        }
        assert!(registries(&File::sample("a.sh", "apt-get install docker.io")).is_empty());
    }

    #[test]
    fn machine_path_is_reported_but_not_a_directory_of_that_name() {
        let in_text = |prefix: &str, path: &str| {
            machine_paths(&File::sample("a.rs", &format!("{prefix}{path}x"))).len()
        };
        for path in MACHINE_PATHS {
            assert_eq!(in_text("see ", path), 1);
            assert_eq!(in_text("\"", path), 1);
            assert_eq!(in_text("file://", path), 1);
            assert_eq!(in_text("/var/lib/troupe", path), 0);
            assert_eq!(in_text("$data", path), 0);
            assert_eq!(in_text("${data}", path), 0);
        }
    }

    #[test]
    fn marker_of_unfinished_work_is_reported() {
        for word in [
            concat!("TO", "DO"),
            concat!("FIX", "ME"),
            concat!("to", "do!()"),
            concat!("unimpl", "emented!()"),
        ] {
            assert_eq!(
                unfinished_work(&File::sample("a.rs", &format!("// {word}: later"))).len(),
                1,
                "{word}"
            );
        }
        assert!(unfinished_work(&File::sample("a.md", "to do: run it again; mastodon; todos")).is_empty());
    }
}
