//! Go's archives of modules, without its lists of versions.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::{Basis, Destination, Files, Step, Store};

pub(super) const MODULES: Store = Store {
    tool: "go-downloads",
    project_files: &["go.sum"],
    basis: Basis::ProjectFiles,
    directory,
    is_excluded: |_| false,
    select,
};

fn directory(step: &Step) -> Option<PathBuf> {
    let in_path = || Some(std::env::split_paths(&step.directory("GOPATH", "go")?).next()?.join("pkg/mod"));
    Some(step.variable("GOMODCACHE").map(PathBuf::from).or_else(in_path)?.join("cache/download"))
}

/// Without its `.ziphash`, Go compares each archive with `go.sum` or the checksum database again. Neither knows a private
/// module that `go install` has fetched, and its tag may move.
fn select(destination: &Destination, files: &mut Files) {
    let locked = destination.project.lines().filter_map(locked_version);
    let looked_up = files.iter().filter_map(|(path, _)| looked_up_version(path));
    let checked: BTreeSet<_> = locked.chain(looked_up).collect();

    files.retain(|(path, _)| version_of_file(path).is_some_and(|version| checked.contains(&version)));
}

/// Returns `MODULE@VERSION` as Go spells it in paths, where `!a` stands for `A`.
fn locked_version(line: &str) -> Option<String> {
    let mut words = line.split_whitespace();
    let version = format!("{}@{}", words.next()?, words.next()?.trim_end_matches("/go.mod"));

    let mut escaped = String::new();
    for letter in version.chars() {
        escaped.extend(letter.is_ascii_uppercase().then_some('!'));
        escaped.push(letter.to_ascii_lowercase());
    }
    Some(escaped)
}

fn looked_up_version(path: &Path) -> Option<String> {
    let (_, version) = path.to_str()?.strip_prefix("sumdb/")?.split_once("/lookup/")?;
    Some(version.to_owned())
}

fn version_of_file(path: &Path) -> Option<String> {
    let (module, file) = path.to_str()?.split_once("/@v/")?;
    let (version, ending) = file.rsplit_once('.')?;
    matches!(ending, "zip" | "mod" | "info").then(|| format!("{module}@{version}"))
}

#[cfg(test)]
mod tests {
    use super::super::tests::kept;
    use super::*;

    #[test]
    fn only_modules_with_a_known_sum_are_kept() {
        let sums = "example.com/Dep v1.0.0 h1:a=\nexample.com/Dep v0.9.0/go.mod h1:b=\n";
        let checked = [
            "example.com/!dep/@v/v0.9.0.mod",
            "example.com/!dep/@v/v1.0.0.zip",
            "example.com/public/@v/v2.0.0.zip",
        ];
        let others = [
            "example.com/!dep/@v/list",
            "example.com/!dep/@v/v1.0.0.ziphash",
            "example.com/private/@v/v1.0.0.zip",
            "sumdb/sums.example.com/lookup/example.com/public@v2.0.0",
        ];
        let files: Vec<_> = checked.into_iter().chain(others).map(|path| (path, &b"x"[..])).collect();

        assert_eq!(kept(&MODULES, sums, &[], &files), checked);
    }
}
