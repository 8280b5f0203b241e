//! Gradle's modules, and the distributions that its wrapper has unpacked.

use std::path::Path;

use super::super::archive::{self, MAX_BYTES};
use super::super::gradle::home;
use super::{Basis, Destination, Files, Step, Store, has_ending, may_have_build_file, read_all};

const WRAPPER_SETTINGS: &[&str] = &["gradle/wrapper/gradle-wrapper.properties"];

pub(super) const MODULES: Store = Store {
    tool: "gradle-downloads",
    project_files: &["*.gradle", "*.gradle.kts", "*.versions.toml", "gradle.lockfile", "gradle.properties"],
    basis: Basis::ProjectFiles,
    directory: |step| Some(home(step)?.join("caches/modules-2")),
    is_excluded: |step| {
        may_have_build_file(&step.workspace, &[".gradle", ".gradle.kts"], has_changing_module)
    },
    select: select_modules,
};

pub(super) const DISTRIBUTIONS: Store = Store {
    tool: "gradle-downloads",
    project_files: WRAPPER_SETTINGS,
    basis: Basis::ProjectFiles,
    directory: |step| Some(home(step)?.join("wrapper/dists")),
    is_excluded: has_local_distribution,
    select: select_distributions,
};

/// Gradle trusts its copy of a changing module for a day.
fn has_changing_module(script: &str) -> bool {
    let script = script.to_ascii_lowercase().replace([' ', '\t'], "");
    let signs = ["changing=", "changing:", "changing(", "changingtrue", "changing.set(", "changingpattern"];
    signs.iter().any(|sign| script.contains(sign))
}

/// The wrapper knows a distribution only by its URL, also if that names a file of the project.
fn has_local_distribution(step: &Step) -> bool {
    let settings = read_all(&step.files_named(WRAPPER_SETTINGS)).replace(' ', "");
    settings
        .lines()
        .any(|line| line.strip_prefix("distributionUrl=").is_some_and(|url| !url.starts_with("http")))
}

fn select_modules(destination: &Destination, files: &mut Files) {
    // Gradle would not ask for a newer snapshot, and its index does not let one be left out.
    if files.iter().any(|(path, _)| path.to_string_lossy().contains("-SNAPSHOT/")) {
        files.clear();
    }

    // Without its lists of versions, Gradle asks again which one a range means.
    let left_out = [".lock", "gc.properties", "/module-versions.bin"];
    files.retain(|(path, _)| !has_ending(path, &left_out) && !is_edited(destination, path));
}

/// An artifact's folder is named after its checksum, in some releases without the leading zeros.
fn is_edited(destination: &Destination, path: &Path) -> bool {
    let folder = path.parent().and_then(Path::file_name).unwrap_or_default().to_string_lossy();
    path.to_string_lossy().starts_with("files-")
        && destination.sha1(path).is_none_or(|sum| sum != format!("{folder:0>40}"))
}

/// The wrapper writes a file `.ok` after it has unpacked a distribution. A later file is the job's, such as an init script.
fn select_distributions(_: &Destination, files: &mut Files) {
    files.retain(|(path, _)| !has_ending(path, &[".lck"]));

    let marks = files.iter().filter(|(path, _)| has_ending(path, &[".ok"]));
    let unpacked = marks.filter_map(|(_, found)| found.modified().ok()).max();
    let is_edited = files.iter().any(|(_, found)| found.modified().ok() > unpacked);
    // The wrapper would take a part of a distribution for the whole.
    if is_edited || archive::size(files) > MAX_BYTES {
        files.clear();
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::time::{Duration, SystemTime};

    use super::super::tests::{kept, kept_in, write_files};
    use super::*;

    #[test]
    fn edited_artifact_and_lists_of_versions_are_not_kept() {
        let artifact = "files-2.1/team/a/1/11f6ad8ec52a2984abaafd7c3b516503785c2072/a.jar";
        let files: [(&str, &[u8]); 4] = [
            (artifact, b"x"),
            ("files-2.1/team/b/1/11f6ad8ec52a2984abaafd7c3b516503785c2072/b.jar", b"edited"),
            ("metadata-2.107/module-artifact.bin", b"x"),
            ("metadata-2.107/module-versions.bin", b"x"),
        ];

        assert_eq!(kept(&MODULES, "", &[], &files), [artifact, "metadata-2.107/module-artifact.bin"]);
    }

    #[test]
    fn changing_module_is_recognized() {
        for script in [
            "{ changing = true }",
            "{ isChanging = true }",
            "version: '1', changing: true",
            "setChanging(true)",
        ] {
            assert!(has_changing_module(script), "{script}");
        }
        assert!(!has_changing_module("// Ask before changing this."));
    }

    #[test]
    fn distribution_that_the_job_has_edited_is_not_kept() {
        let directory = write_files(&[("a/init.d/own.gradle", b"x"), ("a/gradle.zip.ok", b"")]);
        assert_eq!(kept_in(directory.path(), &DISTRIBUTIONS, "", &[]).len(), 2);

        let script = File::open(directory.path().join("a/init.d/own.gradle")).unwrap();
        script.set_modified(SystemTime::now() + Duration::from_secs(1)).unwrap();
        assert!(kept_in(directory.path(), &DISTRIBUTIONS, "", &[]).is_empty());
    }
}
