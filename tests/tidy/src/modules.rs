//! Every module must say what it is for, and must not be too long. Every file of tests must run.

use crate::patterns::regex;
use crate::source::{code_only, line_of, without_tests};
use crate::tree::File;
use crate::violation::Violation;

/// The maximum number of lines of code per source file, without blank lines, comments and inline tests.
pub const MAX_LINES: usize = 500;

/// Files that may be longer, each with the reason. This list should be empty.
const LONGER: &[(&str, &str)] = &[];

/// Every Rust file must begin with `//!`.
pub fn head(file: &File) -> Vec<Violation> {
    if !file.is_rust() || file.text.starts_with("//! ") {
        return Vec::new();
    }
    vec![Violation::new(&file.path, 1, "does not begin with `//!`: say what the module is for")]
}

/// A file in a crate's `src` has at most [`MAX_LINES`] lines of code.
pub fn size(file: &File) -> Vec<Violation> {
    let is_source = file.is_rust() && file.path.contains("/src/") && !file.is_test_code();
    if !is_source || LONGER.iter().any(|(path, _)| *path == file.path) {
        return Vec::new();
    }
    let lines = without_tests(&code_only(&file.text)).lines().filter(|l| !l.trim().is_empty()).count();
    if lines <= MAX_LINES {
        return Vec::new();
    }
    let what = format!(
        "has {lines} lines of code, more than {MAX_LINES}: move a part with a separate purpose to its own file"
    );
    vec![Violation::new(&file.path, 0, what)]
}

/// Where `tests/main.rs` exists, cargo does not find the files beside it. One that it does not list would never run.
pub fn unlisted_tests(files: &[File]) -> Vec<Violation> {
    let unlisted = |file: &File| {
        let (package, path) = file.path.rsplit_once("/tests/")?;
        let main = files.iter().find(|other| other.path == format!("{package}/tests/main.rs"))?;
        let (name, fix) = match path.split_once('/') {
            None => (path.strip_suffix(".rs").filter(|name| *name != "main")?, "add"),
            Some((name, "mod.rs")) => (name, "add"),
            Some((name, "main.rs")) => (name, "rename it to mod.rs and add"),
            Some(_) => return None,
        };
        let line = format!("mod {name};");
        (!main.text.lines().any(|other| other == line))
            .then(|| Violation::new(&file.path, 0, format!("never runs: {fix} `{line}` to {}", main.path)))
    };
    files.iter().filter_map(unlisted).collect()
}

/// Large crates have no binary of unit tests, because it would compile them a second time. A test in their `src`
/// would never run.
pub fn tests_without_a_binary(files: &[File]) -> Vec<Violation> {
    let lacks_unit_tests = |manifest: &&File| {
        let table = manifest.text.parse::<toml::Table>().unwrap_or_default();
        table.get("lib").and_then(|lib| lib.get("test")?.as_bool()) == Some(false)
    };
    let manifests = files.iter().filter(|file| file.path.ends_with("/Cargo.toml"));
    let folders = manifests.filter(lacks_unit_tests).map(|manifest| format!("{}/src/", manifest.krate()));
    let folders = Vec::from_iter(folders);

    let mut found = Vec::new();
    for file in files.iter().filter(|file| folders.iter().any(|folder| file.path.starts_with(folder))) {
        let code = code_only(&file.text);
        if let Some(test) = regex(r"#\[(tokio::)?test\b|#\[cfg\(test\)\]").find(&code) {
            let what = format!("has test code that never runs: move it to {}/tests/", file.krate());
            found.push(Violation::new(&file.path, line_of(&code, test.start()), what));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn test_file_that_main_does_not_list_is_reported() {
        let with = |path| {
            unlisted_tests(&[File::sample("a/tests/main.rs", "mod b;\n"), File::sample(path, "")]).len()
        };
        assert_eq!([with("a/tests/c.rs"), with("a/tests/c/mod.rs"), with("a/tests/c/main.rs")], [1, 1, 1]);
        assert_eq!([with("a/tests/b.rs"), with("a/tests/b/c.rs"), with("other/tests/c.rs")], [0, 0, 0]);
    }

    #[test]
    fn unit_test_of_a_crate_without_their_binary_is_reported() {
        let count = |manifest, path| {
            let files = [File::sample("node/Cargo.toml", manifest), File::sample(path, "#[tokio::test]")];
            tests_without_a_binary(&files).len()
        };

        assert_eq!(count("[lib]\ntest = false", "node/src/a.rs"), 1);
        assert_eq!(count("[lib]\ntest = false", "node/tests/a.rs"), 0);
        assert_eq!(count("[lib]\ndoctest = false", "node/src/a.rs"), 0);
    }

    #[test]
    fn module_without_a_description_is_reported() {
        assert_eq!(head(&File::sample("crates/state/domain/src/a.rs", "use b;\n")).len(), 1);
        assert_eq!(head(&File::sample("crates/state/domain/src/a.rs", "\n//! Late.\n")).len(), 1);
        assert_eq!(head(&File::sample("crates/state/domain/src/a.rs", "")).len(), 1);
        assert!(head(&File::sample("crates/state/domain/src/a.rs", "//! Queues.\n")).is_empty());
        assert!(head(&File::sample("docs/a.md", "text")).is_empty());
    }

    #[test]
    fn long_file_is_reported_and_only_code_counts() {
        let code = "a();\n".repeat(MAX_LINES);
        let fine = format!("//! X.\n\n{code}// more\n#[cfg(test)]\nmod tests {{\n{code}}}\n");
        assert!(size(&File::sample("crates/state/domain/src/a.rs", &fine)).is_empty());
        let long = format!("{code}b();\n");
        assert_eq!(size(&File::sample("crates/state/domain/src/a.rs", &long)).len(), 1);
        assert!(size(&File::sample("crates/state/domain/tests/a.rs", &long)).is_empty());
    }
}
