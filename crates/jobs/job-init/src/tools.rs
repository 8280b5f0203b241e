//! Keeps the tools that actions install for later jobs. Each job has private copies, so its tool cache is a plain
//! folder, and what its other steps do there reaches no later job.
//!
//! Tools are stored as `TOOL/VERSION`. Copying all of them could take longer than the one download that it saves.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use init_reuse::compilers::lent_trees::{self, Tree};

pub struct KeptTools {
    /// Read-only for a job that may not install tools for others, and missing for one that gets none.
    store: PathBuf,
    /// The tools that the job had before its actions ran. The lock also keeps steps in the background apart.
    known: Mutex<BTreeSet<PathBuf>>,
}

impl KeptTools {
    pub fn new(store: PathBuf) -> Self {
        Self { store, known: Mutex::default() }
    }

    /// Copies the tools that the step with these variables is likely to look for. A tool that cannot be copied is left
    /// out, so that the action downloads it.
    pub fn copy_for_step(&self, env: &[(String, String)]) {
        let Some((action, cache)) = self.action_and_cache(env) else { return };
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let inputs = env.iter().filter(|(name, _)| name.starts_with("INPUT_") && name.ends_with("VERSION"));
        let wanted = Vec::from_iter(inputs.flat_map(|(_, value)| value.lines()));
        for tool in tools_of(action, &self.store, &wanted) {
            let from = self.store.join(&tool);
            let to = cache.join(&tool);
            if to.exists() || list_unchanged(&from).is_err() {
                continue;
            }

            let place =
                |tree: &Path| fs::create_dir_all(to.parent().unwrap_or(cache)).and(fs::rename(tree, &to));
            if !matches!(lent_trees::borrow(Tree::Tool(&tool), &to, place), Some(Ok(()))) {
                copy_whole(&from, &to);
            }
        }
        known.extend(tools_of(action, cache, &[]));
    }

    /// Stores the tools that the step with these variables has installed.
    pub fn keep_from_step(&self, env: &[(String, String)]) {
        let Some((action, cache)) = self.action_and_cache(env) else { return };
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        for tool in tools_of(action, cache, &[]) {
            if known.insert(tool.clone()) {
                copy_whole(&cache.join(&tool), &self.store.join(&tool));
            }
        }
    }

    fn action_and_cache<'a>(&self, env: &'a [(String, String)]) -> Option<(&'a str, &'a Path)> {
        let variable = |name: &str| {
            let (_, value) = env.iter().rfind(|(known, _)| known == name)?;
            (!value.is_empty()).then_some(value.as_str())
        };
        let action = variable("GITHUB_ACTION_REPOSITORY").filter(|_| self.store.is_dir())?;
        Some((action, Path::new(variable("RUNNER_TOOL_CACHE")?)))
    }
}

/// Lists the wanted versions of an action's tools in a folder, as `TOOL/VERSION`.
fn tools_of(action: &str, folder: &Path, wanted: &[&str]) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for tool in names_in(folder).filter(|tool| installs(action, tool)) {
        let versions =
            names_in(&folder.join(&tool)).filter(|name| !name.starts_with('.') && is_wanted(name, wanted));
        found.extend(versions.map(|version| Path::new(&tool).join(version)));
    }
    found
}

/// Puts a copy in the place of `to`, or leaves it out. Nobody finds half a tool, even if this job is killed.
fn copy_whole(from: &Path, to: &Path) {
    let partial = to.with_file_name(".copy");
    let discard = || drop(fs::remove_dir_all(&partial));
    discard();
    if fs::rename(to, &partial).is_ok() {
        discard();
    }
    if copy_unchanged(from, &partial).and_then(|()| fs::rename(&partial, to)).is_err() {
        discard();
    }
}

fn names_in(directory: &Path) -> impl Iterator<Item = String> + use<> {
    fs::read_dir(directory)
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|entry| entry.file_name().into_string().ok())
}

/// Returns whether the action is named after the tool, as `actions/setup-java` is after `Java_Temurin-Hotspot_jdk`.
fn installs(action: &str, tool: &str) -> bool {
    let is_separator = |c: char| !c.is_ascii_alphanumeric();
    let name = tool.split(is_separator).next().unwrap_or_default();
    action.split(is_separator).any(|word| word.eq_ignore_ascii_case(name))
}

/// Only a plain number such as `3.12` or `20.x` rules versions out.
fn is_wanted(version: &str, wanted: &[&str]) -> bool {
    let wanted = wanted.iter().map(|text| text.trim().trim_start_matches('v').trim_end_matches(".x"));
    let mut wanted = wanted.filter(|text| !text.is_empty()).peekable();
    wanted.peek().is_none()
        || wanted.any(|text| {
            !text.chars().all(|c| c.is_ascii_digit() || c == '.')
                || version
                    .strip_prefix(text)
                    .is_some_and(|rest| !rest.starts_with(|c: char| c.is_ascii_digit()))
        })
}

/// The files that say that a tool's installation has ended.
fn markers(tool: &Path) -> impl Iterator<Item = String> {
    names_in(tool).filter(|name| name.ends_with(".complete"))
}

/// Lists a tool, each directory before its content. Fails if the tool was changed after its installation, as by `pip
/// install`. A job must not pass only because an earlier one has installed a package.
fn list_unchanged(tool: &Path) -> io::Result<Vec<(PathBuf, fs::Metadata)>> {
    let changed_at = |found: &fs::Metadata| Some((found.ctime(), found.ctime_nsec()));
    let installed_at = markers(tool).filter_map(|name| changed_at(&tool.join(name).metadata().ok()?)).max();

    let mut entries = Vec::new();
    let mut left = vec![PathBuf::new()];
    while let Some(folder) = left.pop() {
        for entry in fs::read_dir(tool.join(&folder))? {
            let entry = entry?;
            let found = entry.metadata()?;
            let path = folder.join(entry.file_name());

            if found.is_dir() {
                left.push(path.clone());
            } else if changed_at(&found) > installed_at && path.extension().is_none_or(|end| end != "pyc") {
                return Err(io::Error::other("the tool has changed"));
            }
            entries.push((path, found));
        }
    }
    Ok(entries)
}

/// Uses all processors.
fn copy_unchanged(from: &Path, to: &Path) -> io::Result<()> {
    let (folders, files): (Vec<_>, Vec<_>) =
        list_unchanged(from)?.into_iter().partition(|(_, found)| found.is_dir());
    fs::create_dir_all(to)?;
    folders.iter().try_for_each(|(path, _)| fs::create_dir(to.join(path)))?;

    init_system::parallel::for_each(files, |(path, found)| {
        if found.is_symlink() {
            symlink(fs::read_link(from.join(&path))?, to.join(&path))?;
        } else if found.is_file() {
            fs::copy(from.join(&path), to.join(&path))?;
            // Python compiles a module again if its time has changed.
            File::open(to.join(&path))?.set_modified(found.modified()?)?;
        }
        Ok(())
    })?;

    // The markers must be the last files that changed in the copy, too.
    markers(from).try_for_each(|name| fs::copy(from.join(&name), to.join(&name)).map(drop))
}
