//! Checks what only the files of a set-up's workspace can show.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

use rustix::fs::OFlags;
use safe_fs::Folder;
use serde::Deserialize;
use serde::de::IgnoredAny;
use workflow::setup::{is_exact_rust, is_moving_alias};

use super::error::Obstacle;
use super::evidence::Evidence;

const MAX_FILE_BYTES: u64 = 64 << 20;
/// npm lists here what it has installed, in the format of a lock file.
const INSTALLED_LIST: &str = "node_modules/.package-lock.json";
/// Corepack writes this file when it has asked for the newest release. Up to 0.31, it asks even if it needs no answer.
pub const COREPACK_DEFAULTS: &str = "lastKnownGood.json";

/// Blocking.
pub fn check(workspace: &Folder, evidence: &Evidence) -> Result<(), Obstacle> {
    // What cannot be read is a link, and the trace names the file behind it too.
    for file in &evidence.version_files {
        let text = read(workspace, file).unwrap_or_default();
        let mut versions =
            text.lines().filter_map(|line| line.split('#').next()?.split_whitespace().next_back());
        if versions.any(is_moving_alias) {
            return Err(Obstacle::MovingVersion(file.clone()));
        }
    }

    for file in &evidence.toolchain_files {
        if !names_exact_toolchain(&read(workspace, file).unwrap_or_default()) {
            return Err(Obstacle::MovingVersion(file.clone()));
        }
    }

    for file in &evidence.npm_lock_files {
        let wanted = read(workspace, file).unwrap_or_default();
        let installed = read(workspace, &file.with_file_name(INSTALLED_LIST)).unwrap_or_default();
        if let Some(package) = lost_optional_package(&wanted, &installed) {
            return Err(Obstacle::LostOptionalPackage(package));
        }
    }
    Ok(())
}

/// Call it if the set-up has added [`COREPACK_DEFAULTS`]. Blocking.
pub fn check_corepack(workspace: &Folder, package_files: &BTreeSet<PathBuf>) -> Result<(), Obstacle> {
    let mut texts = package_files.iter().filter_map(|file| read(workspace, file).ok());
    if texts.any(|text| text.contains("\"packageManager\"")) {
        Ok(())
    } else {
        Err(Obstacle::NewestPackageManager)
    }
}

/// The text is that of `rust-toolchain.toml`, or only a channel.
#[must_use]
pub fn names_exact_toolchain(text: &str) -> bool {
    let setting = text.lines().find_map(|line| line.trim_start().strip_prefix("channel"));
    let channel = setting.and_then(|rest| rest.split(['"', '\'']).nth(1));
    is_exact_rust(channel.unwrap_or_else(|| text.trim()))
}

fn read(workspace: &Folder, path: &Path) -> io::Result<String> {
    let root = workspace.open()?;
    let file = safe_fs::open_beneath(root.as_fd(), path, OFlags::RDONLY | OFlags::NONBLOCK)?;
    io::read_to_string(File::from(file).take(MAX_FILE_BYTES))
}

#[derive(Default, Deserialize)]
struct NpmLock {
    /// By their folders. That of the project is empty.
    packages: BTreeMap<String, NpmPackage>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct NpmPackage {
    optional_dependencies: BTreeMap<String, IgnoredAny>,
    os: serde_json::Value,
    cpu: serde_json::Value,
    libc: Option<IgnoredAny>,
}

/// Returns an optional package for this platform that npm has left out. It hides a failure to fetch one, and the next job
/// might have more luck.
#[must_use]
pub fn lost_optional_package(lock: &str, installed: &str) -> Option<String> {
    let lock: NpmLock = serde_json::from_str(lock).ok()?;
    let installed: NpmLock = serde_json::from_str(installed).unwrap_or_default();
    let is_installed = |folder: &str| folder.is_empty() || installed.packages.contains_key(folder);

    for (folder, package) in lock.packages.iter().filter(|(folder, _)| is_installed(folder)) {
        let optional: Vec<_> =
            package.optional_dependencies.keys().filter_map(|name| lock.find(folder, name)).collect();
        let has_one_libc =
            optional.iter().any(|(folder, package)| package.libc.is_some() && is_installed(folder));
        for (folder, package) in optional {
            if !is_installed(folder) && package.fits_platform() && !(package.libc.is_some() && has_one_libc) {
                return Some(folder.clone());
            }
        }
    }
    None
}

impl NpmLock {
    /// Looks for a package as Node.js does, from this folder upwards.
    fn find(&self, folder: &str, name: &str) -> Option<(&String, &NpmPackage)> {
        let mut places = Path::new(folder).ancestors().map(|above| above.join("node_modules").join(name));
        places.find_map(|place| self.packages.get_key_value(place.to_str()?))
    }
}

impl NpmPackage {
    fn fits_platform(&self) -> bool {
        let cpu = if cfg!(target_arch = "aarch64") { "arm64" } else { "x64" };
        allows(&self.os, "linux") && allows(&self.cpu, cpu)
    }
}

/// The list has the names that are allowed, or those that are not after a `!`. It may be one name, or absent.
fn allows(list: &serde_json::Value, own: &str) -> bool {
    let entries = list.as_array().map_or(std::slice::from_ref(list), Vec::as_slice);
    let names: Vec<&str> = entries.iter().filter_map(serde_json::Value::as_str).collect();
    let excludes_another = |name: &&str| name.strip_prefix('!').is_some_and(|other| other != own);
    names.contains(&own) || names.iter().all(excludes_another)
}
