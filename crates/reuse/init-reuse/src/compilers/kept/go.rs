//! Keeps Go's own cache. There, a file `XX/ID-a` names the output of an action, and `XX/ID-d` is an output.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use super::KeptDirectory;
use super::go_outputs::{PACKAGE_START, is_reusable};
use crate::compilers::archive::{self, Files};
use crate::compilers::step::Step;

pub(super) const TOOL: &str = "go-directory";
/// For a job that has a cache of its own.
const ADDITIONS: &str = "go-additions";
/// For such a job if nothing is released from its cache. The object has all that a run has used of both.
pub(super) const FALLBACK: &str = "go-fallback";

/// Restores the cache before the first script that sees a module.
pub(in crate::compilers) fn connect(step: &Step, command: &mut Command, control: &Path) -> io::Result<()> {
    let Some(caches) = step.directory("XDG_CACHE_HOME", ".cache") else { return Ok(()) };
    let path = caches.join("go-build");
    if step.leaves_to_init(ADDITIONS, &["GOCACHE"]) {
        return extend_own_cache(step, command, control, &path);
    }
    // An earlier script has filled Go's own directory, but this step has turned the caches off.
    let is_kept = super::is_kept(control, TOOL, &path);
    if is_kept && !step.leaves_to_init(TOOL, &[]) && step.variable("GOCACHE").is_none() {
        command.env("GOCACHE", step.temp.join("troupe-fresh-go-build"));
        return Ok(());
    }
    if is_kept || !step.leaves_to_init(TOOL, &["GOCACHE"]) || !sees_module(step) {
        return Ok(());
    }
    directory(step, TOOL, &path).restore(step, control, |draft| merge(draft, &path))
}

/// Git's index also names the modules that lie deep in the workspace.
fn sees_module(step: &Step) -> bool {
    let name = b"go.mod\0";
    let is_listed = |index: Vec<u8>| index.windows(name.len()).any(|some| some == name);
    !step.files_named(&["go.mod", "go.work"]).is_empty()
        || fs::read(step.workspace.join(".git/index")).is_ok_and(is_listed)
}

fn directory<'a>(step: &Step, tool: &'static str, path: &'a Path) -> KeptDirectory<'a> {
    KeptDirectory { tool, path, base: Path::new(""), key: step.toolchain_key(&["cc"]) }
}

/// Gives scripts a copy of the job's `own` cache, so that the job never saves a shortcut's files. If there is
/// nothing to put into the copy, scripts fill the job's cache as usual.
fn extend_own_cache(step: &Step, command: &mut Command, control: &Path, own: &Path) -> io::Result<()> {
    let copy = step.temp.join("troupe-go-build");
    if !super::is_kept(control, ADDITIONS, &copy) {
        let began = control.join("plan").metadata()?.modified()?;
        let files = archive::list(own)?;
        let mut restored = files.iter().filter(|(_, found)| found.modified().is_ok_and(|at| at < began));
        // Other entries prove no hit: `setup-go` calls `go env`, which caches what the C compiler supports.
        if restored.any(|(name, _)| is_package(&own.join(name))) {
            copy_own_cache(step, control, own, &files, &copy)?;
        } else if sees_module(step) {
            cover_miss(step, control, own, &copy)?;
        }
    }
    if copy.is_dir() {
        command.env("GOCACHE", copy);
    }
    Ok(())
}

/// The copy also gets what earlier runs have compiled beyond the job's own cache.
fn copy_own_cache(step: &Step, control: &Path, own: &Path, files: &Files, copy: &Path) -> io::Result<()> {
    let additions = KeptDirectory { base: own, ..directory(step, ADDITIONS, copy) };
    additions.restore(step, control, |draft| merge(draft, copy))?;
    fs::create_dir_all(copy)?;
    // Go ignores the results of tests from before this time.
    fs::write(copy.join("testexpire.txt"), format!("{}\n", i64::MAX))?;
    for (name, _) in files {
        let link = copy.join(name);
        fs::create_dir_all(link.parent().unwrap_or(copy))?;
        super::link_or_copy(&own.join(name), &link)?;
    }
    // A script that ran before the cache was restored has seen a miss.
    super::forget(control, FALLBACK, own)?;
    let fallback = KeptDirectory { tool: FALLBACK, base: Path::new(""), ..additions };
    if !step.leaves_to_init(FALLBACK, &[]) && step.may_save() && !fallback.is_stored() {
        fallback.keep(step, control)?;
    }
    Ok(())
}

/// A pull request that changes a dependency starts with the fallback. A protected branch compiles everything,
/// because releases and forks restore the cache that it saves.
fn cover_miss(step: &Step, control: &Path, own: &Path, copy: &Path) -> io::Result<()> {
    if !step.leaves_to_init(FALLBACK, &[]) {
        return directory(step, FALLBACK, own).keep(step, control);
    }
    // `setup-go` warns if it has no directory to save.
    fs::create_dir_all(own)?;
    directory(step, FALLBACK, copy).restore(step, control, |draft| merge(draft, copy))
}

fn is_package(path: &Path) -> bool {
    let mut start = [0; PACKAGE_START.len()];
    File::open(path).and_then(|mut file| file.read_exact(&mut start)).is_ok() && start == *PACKAGE_START
}

fn is_action(path: &Path) -> bool {
    path.to_string_lossy().ends_with("-a")
}

/// The cache may have entries already, from an action or a snapshot.
fn merge(from: &Path, to: &Path) -> io::Result<()> {
    match fs::rename(from, to) {
        Err(error)
            if matches!(error.kind(), io::ErrorKind::DirectoryNotEmpty | io::ErrorKind::AlreadyExists) =>
        {
            fs::read_dir(from)?.try_for_each(|entry| {
                let name = entry?.file_name();
                merge(&from.join(&name), &to.join(&name))
            })
        }
        moved => moved,
    }
}

/// Returns the actions that Go has used since a time, with their outputs, as far as they fit.
pub(super) fn select(cache: &Path, used_since: SystemTime) -> io::Result<Files> {
    let mut files = BTreeMap::new();
    for (path, action) in archive::list(cache)? {
        if !is_action(&path) || !action.is_file() || action.modified()? < used_since {
            continue;
        }
        let Some(output) = output_of(&cache.join(&path)) else { continue };
        // A linked program is a directory. It may depend on libraries that Go does not know.
        if let Ok(found) = cache.join(&output).symlink_metadata()
            && found.is_file()
            && is_reusable(&File::open(cache.join(&output))?)?
        {
            files.extend([(path, action), (output, found)]);
        }
    }
    // Go takes an action without its output as a miss.
    let mut files = Vec::from_iter(files);
    archive::take_excess(&mut files);
    Ok(files)
}

fn output_of(action: &Path) -> Option<PathBuf> {
    let entry = fs::read_to_string(action).ok()?;
    let id = entry.strip_prefix("v1 ")?.split(' ').nth(1)?;
    let folder = id.get(..2).filter(|_| id.bytes().all(|byte| byte.is_ascii_hexdigit()))?;
    Some(format!("{folder}/{id}-d").into())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn results_of_tests_and_unused_packages_are_left_out() {
        let cache = tempfile::tempdir().unwrap();
        let folder = cache.path().join("00");
        fs::create_dir(&folder).unwrap();
        let outputs = ["!<arch>\nused", "!<arch>\nunused", "# test log\n", "PASS\nok  \ta\t0.1s\n"];
        for (number, output) in outputs.iter().enumerate() {
            fs::write(folder.join(format!("00{number}-a")), format!("v1 00 00{number} 1 1\n")).unwrap();
            fs::write(folder.join(format!("00{number}-d")), output).unwrap();
        }
        File::open(folder.join("001-a")).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        let files = select(cache.path(), SystemTime::UNIX_EPOCH + Duration::from_secs(1)).unwrap();
        let paths = Vec::from_iter(files.iter().map(|(path, _)| path.to_str().unwrap()));
        assert_eq!(paths, ["00/000-d", "00/000-a"]);
    }
}
