//! Keeps what cargo, Go, Maven and Gradle download, for the next job with the same lock files.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::SystemTime;
use std::{fs, io};

use super::build_cache::warn;
use super::step::{Step, digest};
use super::{archive, gradle};

struct Store {
    /// The tool's name in `TROUPE_COMPILER_CACHES`.
    tool: &'static str,
    /// The files that say what the tool downloads.
    lock_files: &'static [&'static str],
    directory: fn(&Step) -> Option<PathBuf>,
    /// Takes the directory, and the path of a file in it.
    is_download: fn(&Path, &Path) -> bool,
}

const STORES: [Store; 5] = [
    Store {
        tool: "cargo-downloads",
        lock_files: &["Cargo.lock", "Cargo.toml"],
        directory: |step| Some(step.directory("CARGO_HOME", ".cargo")?.join("registry")),
        // Cargo unpacks the sources again.
        is_download: |_, path| {
            path.starts_with("cache") || path.starts_with("index") && !path.iter().any(|part| part == ".git")
        },
    },
    Store {
        tool: "go-downloads",
        lock_files: &["go.sum"],
        directory: |step| {
            let in_path =
                || Some(std::env::split_paths(&step.directory("GOPATH", "go")?).next()?.join("pkg/mod"));
            Some(step.variable("GOMODCACHE").map(PathBuf::from).or_else(in_path)?.join("cache/download"))
        },
        // Without its `.ziphash`, Go compares each archive with `go.sum` again.
        is_download: |_, path| {
            path.extension().is_some_and(|ending| ending == "zip" || ending == "mod" || ending == "info")
        },
    },
    Store {
        tool: "maven-downloads",
        lock_files: &["pom.xml"],
        directory: |step| step.in_home(".m2/repository"),
        is_download: is_maven_release,
    },
    Store {
        tool: "gradle-downloads",
        lock_files: &["*.gradle", "*.gradle.kts", "*.versions.toml", "gradle.lockfile", "gradle.properties"],
        directory: |step| Some(gradle::home(step)?.join("caches/modules-2")),
        is_download: |_, path| {
            // Without its lists of versions, Gradle asks again which one a range means.
            path.extension().is_none_or(|ending| ending != "lock")
                && !path.ends_with("gc.properties")
                && !path.ends_with("module-versions.bin")
        },
    },
    Store {
        tool: "gradle-downloads",
        lock_files: &["gradle/wrapper/gradle-wrapper.properties"],
        directory: |step| Some(gradle::home(step)?.join("wrapper/dists")),
        is_download: |_, path| path.extension().is_none_or(|ending| ending != "lck"),
    },
];

/// Maven's directory also has snapshots, and what the job has installed. Those are listed without a repository.
fn is_maven_release(directory: &Path, path: &Path) -> bool {
    let version = path.parent().unwrap_or(path);
    let origins = fs::read_to_string(directory.join(version).join("_remote.repositories"));
    !version.to_string_lossy().ends_with("-SNAPSHOT")
        && path.extension().is_none_or(|ending| ending != "lastUpdated")
        && origins.is_ok_and(|origins| !origins.lines().any(|line| line.ends_with(">=")))
}

/// A directory that the build cache did not have.
struct Miss {
    store: &'static Store,
    object: String,
    temp: PathBuf,
}

/// The directories that this job has looked for.
#[derive(Default)]
pub struct Downloads(Mutex<BTreeMap<PathBuf, Option<Miss>>>);

impl Downloads {
    /// Fills each directory before the first script that could use it. Skips a directory that is not empty.
    pub(super) fn restore(&self, step: &Step) {
        let mut seen = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for (number, store) in
            STORES.iter().enumerate().filter(|(_, store)| step.leaves_to_init(store.tool, &[]))
        {
            let lock_files = step.files_named(store.lock_files);
            let Some(directory) = (store.directory)(step).filter(|_| !lock_files.is_empty()) else {
                continue;
            };
            seen.entry(directory).or_insert_with_key(|directory| {
                if archive::has_entries(directory) {
                    return None;
                }
                let contents = Vec::from_iter(
                    lock_files.iter().map(|path| fs::read_to_string(path).unwrap_or_default()),
                );
                // Maven copies from a repository in the project, where a file can change under the same version.
                if contents.iter().any(|text| names_local_repository(text)) {
                    return None;
                }
                // The init of release 0.4 stores another format, under the name without this suffix.
                let object = format!("{}/{}/{}.tar", archive::FOLDER, store.tool, digest((number, contents)));
                let place = |draft: &Path| fs::rename(draft, directory);
                let is_missing = archive::fetch(&object, directory, SystemTime::now(), place).is_err();
                (is_missing && step.may_save()).then(|| Miss { store, object, temp: step.temp.clone() })
            });
        }
    }

    /// Call only after a job has succeeded. A tool that was stopped may leave half a file.
    pub fn keep(&self) {
        for (directory, miss) in &*self.0.lock().unwrap_or_else(PoisonError::into_inner) {
            if let Some(miss) = miss
                && let Err(error) = upload(directory, miss)
            {
                warn(&format!("keep {}", miss.store.tool), &error);
            }
        }
    }
}

/// The URL may come from a property, and `project.baseUri` is the project's own `file:` URL.
fn names_local_repository(pom: &str) -> bool {
    ["<url>file:", "file:/", "file:$", "baseUri}"].iter().any(|sign| pom.contains(sign))
}

fn upload(directory: &Path, miss: &Miss) -> io::Result<()> {
    let mut files = archive::list(directory)?;
    files.retain(|(path, found)| found.is_file() && (miss.store.is_download)(directory, path));
    // Gradle would not ask for a newer snapshot, and its index does not let one be left out.
    if files.iter().any(|(path, _)| path.to_string_lossy().contains("-SNAPSHOT/")) {
        return Ok(());
    }
    archive::store(&miss.object, directory, files, &miss.temp)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repository_in_the_project_is_recognized() {
        for url in ["file:lib", "\n  file://${basedir}/lib", " file:${basedir}/lib", "${project.baseUri}lib"]
        {
            assert!(names_local_repository(&format!("<url>{url}</url>")), "{url}");
        }
        assert!(!names_local_repository("<url>https://example.com/profile:a</url>"));
    }
}
