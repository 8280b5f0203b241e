//! The packages in the store of pnpm up to version 10, which finds one by the digest that a lock file or the registry
//! names. Its lists of versions are in another directory. Later versions list all packages in one database, together with
//! what their scripts have built, so nothing of theirs is kept.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use serde_json::Value;
use sha2::Sha512;

use super::npm::{is_offline, parse_integrity};
use super::{Basis, Destination, Files, Step, Store, has_ending};

/// Ends the name of a file that may be run.
const EXECUTABLE: &str = "-exec";

pub(super) const PACKAGES: Store = Store {
    tool: "pnpm-downloads",
    project_files: &["pnpm-lock.yaml", "pnpm-workspace.yaml"],
    basis: Basis::CheckedByTool { programs: &["pnpm"] },
    directory,
    is_excluded: is_offline,
    select,
};

/// pnpm links files from its store. If its home is on another device than the project, the store is at the top of the
/// project's device.
fn directory(step: &Step) -> Option<PathBuf> {
    let in_data = || Some(step.directory("XDG_DATA_HOME", ".local/share")?.join("pnpm"));
    let home =
        step.variable("PNPM_HOME").map(PathBuf::from).filter(|home| home.is_absolute()).or_else(in_data)?;

    let own = device(&step.workspace);
    let top = step.workspace.ancestors().take_while(|above| device(above) == own).last()?;
    let is_in_home = device(&home) == own || top == step.workspace;
    Some(if is_in_home { home.join("store") } else { top.join(".pnpm-store") })
}

fn device(path: &Path) -> Option<u64> {
    path.ancestors().find_map(|above| above.metadata().ok()).map(|found| found.dev())
}

fn select(destination: &Destination, files: &mut Files) {
    let modes: BTreeMap<_, _> = files.iter().map(|(path, found)| (path.clone(), found.mode())).collect();
    let is_intact =
        |path: &PathBuf| modes.get(path).is_some_and(|mode| is_unchanged(destination, path, *mode));

    let mut selected = BTreeSet::new();
    for index in modes.keys().filter(|path| is_index(path)) {
        if let Some(contents) =
            contents_of(destination, index).filter(|contents| contents.iter().all(is_intact))
        {
            selected.insert(index.clone());
            selected.extend(contents);
        }
    }
    files.retain(|(path, _)| selected.contains(path));
}

/// An index lists the files of one package. That of a package without a digest, as from git, is in another folder.
fn is_index(path: &Path) -> bool {
    (path.starts_with("v10/index") || path.starts_with("v3/files")) && has_ending(path, &[".json"])
}

/// Returns None if the index also has what the package's scripts have built, because pnpm would not run them again.
fn contents_of(destination: &Destination, index: &Path) -> Option<Vec<PathBuf>> {
    let package: Value = serde_json::from_str(&destination.read(index)).ok()?;
    if package.get("sideEffects").is_some() {
        return None;
    }

    let folder = Path::new(index.iter().next()?).join("files");
    package["files"].as_object()?.values().map(|file| Some(folder.join(content_path(file)?))).collect()
}

fn content_path(file: &Value) -> Option<String> {
    let (_, sum) = parse_integrity(file["integrity"].as_str()?)?;
    let ending = if file["mode"].as_u64()? & 0o111 == 0 { "" } else { EXECUTABLE };
    Some(format!("{}/{}{ending}", sum.get(..2)?, sum.get(2..)?))
}

/// A job that edits a file in `node_modules` edits the store through the link. pnpm checks no modes, and can be told to check
/// no contents.
fn is_unchanged(destination: &Destination, path: &Path, mode: u32) -> bool {
    let has_own_mode = mode & 0o700 == if has_ending(path, &[EXECUTABLE]) { 0o700 } else { 0o600 };
    let name = path.to_string_lossy().replace('/', "");
    has_own_mode && destination.sha2::<Sha512>(path).is_some_and(|sum| name.contains(&sum))
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use serde_json::json;
    use sha2::Digest;

    use super::super::tests::kept;
    use super::*;

    /// Returns the index of a package with one file, and the path of that file.
    fn package(content: &str, mode: u32) -> (Value, String) {
        let sum = base64::engine::general_purpose::STANDARD.encode(Sha512::digest(content));
        let file = json!({ "integrity": format!("sha512-{sum}"), "mode": mode });
        let path = format!("v10/files/{}", content_path(&file).unwrap());
        (json!({ "files": { "index.js": file } }), path)
    }

    #[test]
    fn packages_that_were_built_or_edited_or_come_from_git_are_not_kept() {
        let (plain, plain_file) = package("plain", 0o644);
        let (edited, edited_file) = package("original", 0o644);
        let (program, program_file) = package("program", 0o755);
        let (mut built, built_file) = package("built", 0o644);
        built["sideEffects"] = json!({ "linux": {} });
        let [plain, edited, program, built] = [plain, edited, program, built].map(|index| index.to_string());
        let files: [(&str, &[u8]); 9] = [
            ("v10/index/aa/plain.json", plain.as_bytes()),
            (&plain_file, b"plain"),
            ("v10/index/aa/edited.json", edited.as_bytes()),
            (&edited_file, b"edited"),
            ("v10/index/aa/other-mode.json", program.as_bytes()),
            (&program_file, b"program"),
            ("v10/index/aa/built.json", built.as_bytes()),
            (&built_file, b"built"),
            ("v10/example.com+team+a/integrity.json", plain.as_bytes()),
        ];

        assert_eq!(kept(&PACKAGES, "", &[], &files), [&*plain_file, "v10/index/aa/plain.json"]);
    }
}
