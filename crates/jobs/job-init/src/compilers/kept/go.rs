//! Keeps Go's own cache. There, a file `XX/ID-a` names the output of an action, and `XX/ID-d` is an output.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use base64::prelude::{BASE64_STANDARD, Engine};
use job_protocol::wire::COMPILER_CACHES_VARIABLE;

use super::KeptDirectory;
use crate::compilers::archive::{self, Files};
use crate::compilers::build_cache::{BuildCache, warn};
use crate::compilers::go::{self, PACKAGE_START, TEST_LOG, may_include_project_headers};
use crate::compilers::step::Step;

pub(super) const TOOL: &str = "go-directory";
/// For a job that has a cache of its own.
const ADDITIONS: &str = "go-additions";
/// For such a job if nothing is released from its cache. The object has all that a run has used of both.
const FALLBACK: &str = "go-fallback";
/// For a job whose work forks may read.
const SHARING: &str = "go-sharing";
/// Go takes an output as the result of a test only if its last line begins so.
const TEST_RESULT: &[u8] = b"ok  \t";

/// Restores the cache before the first script that sees a module. Other scripts fetch single objects.
pub(in crate::compilers) fn connect(step: &Step, command: &mut Command, control: &Path) -> io::Result<()> {
    let Some(caches) = step.directory("XDG_CACHE_HOME", ".cache") else { return go::connect(step, command) };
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
    if !step.leaves_to_init(TOOL, &["GOCACHE"]) || !sees_module(step) {
        return go::connect(step, command);
    }
    if is_kept {
        return Ok(());
    }
    directory(step, TOOL, &path).restore(step, control, |draft| merge(draft, &path))
}

fn sees_module(step: &Step) -> bool {
    !step.files_named(&["go.mod", "go.work"]).is_empty()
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

/// Stores the actions among `files` as single objects too. A fork finds those only if it has their sources.
pub(super) fn share(directory: &Path, files: &Files) -> io::Result<()> {
    if !std::env::var(COMPILER_CACHES_VARIABLE).is_ok_and(|tools| tools.contains(SHARING)) {
        return Ok(());
    }
    let id = |path: &Path| {
        let (digits, _) = path.file_name()?.to_str()?.split_once('-')?;
        Some(BASE64_STANDARD.encode(hex::decode(digits).ok()?))
    };
    let mut cache = BuildCache::from_environment();
    for (path, _) in files.iter().filter(|(path, _)| is_action(path)) {
        if let Some(file) = output_of(&directory.join(path))
            && let Some((action, output)) = id(path).zip(id(&file))
        {
            go::upload(&action, &output, &directory.join(file), &mut cache)?;
        }
    }
    Ok(())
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
    files.sort_by_key(|(_, found)| found.len());
    let mut bytes = 0;
    files.retain(|(_, found)| {
        bytes += found.len();
        bytes <= archive::MAX_BYTES
    });
    if bytes > archive::MAX_BYTES {
        warn("keep Go's largest packages", &io::Error::other(format!("its cache has {bytes} bytes")));
    }
    Ok(files)
}

fn output_of(action: &Path) -> Option<PathBuf> {
    let entry = fs::read_to_string(action).ok()?;
    let id = entry.strip_prefix("v1 ")?.split(' ').nth(1)?;
    let folder = id.get(..2).filter(|_| id.bytes().all(|byte| byte.is_ascii_hexdigit()))?;
    Some(format!("{folder}/{id}-d").into())
}

/// Results of tests are left out rather than expired: they hold what the tests have printed, and Go's expiry compares
/// the clocks of two nodes.
fn is_reusable(mut output: &File) -> io::Result<bool> {
    let mut bytes = Vec::new();
    output.take(PACKAGE_START.len() as u64).read_to_end(&mut bytes)?;
    if bytes != PACKAGE_START {
        output.read_to_end(&mut bytes)?;
    }
    let last_line = bytes.rsplit(|byte| *byte == b'\n').nth(1).unwrap_or_default();
    Ok(!bytes.starts_with(TEST_LOG)
        && !last_line.starts_with(TEST_RESULT)
        && !may_include_project_headers(output))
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
