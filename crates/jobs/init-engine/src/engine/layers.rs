//! Keeps the build cache of a rootless engine as archives of its data directory.
//!
//! All of this runs in the engine's user namespace, so a forged archive can do no more than the job itself. It runs
//! only while the daemon does not, and with programs that the engine cannot change.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use job_protocol::docker_wire::{LENT_LAYERS, RETURNED_LAYERS, Report};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::daemon::Daemon;
use super::layer_archives::{Format, LayerArchives, save_output};
use super::root::{self, in_engine};
use super::{Context, run_program};

pub const DATA: &str = "/var/lib/docker";
/// The file in the archive that names the engine that wrote it.
const VERSION_FILE: &str = "troupe-version";
/// What is not part of the build cache. The history of builds has their arguments. The engine's id stays, because
/// the cache refers to it.
const LEFT_OUT: [&str; 6] =
    ["./buildkit/history*.db", "./containers", "./network", "./swarm", "./tmp", "./volumes"];
/// Layers that the job did not use are dropped while the cache is larger than this.
pub const IDLE_LAYERS_BYTES: u64 = 1 << 30;

pub const FORMAT: Format = Format { pack, unpack };

fn tar(mode: &str, folder: &Path) -> Command {
    let mut command = Command::new("tar");
    command.args([mode, "--file=-", "--use-compress-program=zstd -1", "--directory"]).arg(folder);
    // Overlay file systems keep their marks in extended attributes.
    command.args(["--xattrs", "--xattrs-include=*", "--numeric-owner"]);
    command
}

fn pack(folder: &Path, to: &File, max_bytes: u64) -> io::Result<()> {
    let mut command = tar("--create", folder);
    command.args(["--sparse", "--anchored"]).args(LEFT_OUT.map(|path| format!("--exclude={path}"))).arg(".");
    save_output("tar", command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?, to, max_bytes)
}

fn unpack(archive: File, folder: &Path) -> io::Result<()> {
    run_program(tar("--extract", folder).stdin(archive)).map(drop)
}

fn engine_version() -> io::Result<Vec<u8>> {
    run_program(Command::new("dockerd").arg("--version"))
}

/// Unpacks the archives before the daemon starts. Returns false if there are none. After an error, call [`discard`].
pub fn restore(archives: &mut LayerArchives) -> io::Result<bool> {
    if !archives.restore(&in_engine(DATA), &in_engine(LENT_LAYERS))? {
        return Ok(false);
    }
    if fs::read(in_engine(DATA).join(VERSION_FILE))? != engine_version()? {
        return Err(io::Error::other("another version of Docker has built them"));
    }
    Ok(true)
}

pub fn discard() -> io::Result<()> {
    fs::create_dir_all(in_engine(DATA))?;
    fs::remove_dir_all(in_engine(DATA))
}

/// The records of BuildKit's cache.
#[derive(Default)]
pub struct BuildCache {
    ids: BTreeSet<String>,
    /// The ids of the copies of build contexts.
    contexts: Vec<String>,
    /// The tags of the images that builds have pulled.
    pub bases: Vec<String>,
}

impl BuildCache {
    pub fn read(daemon: &Daemon) -> io::Result<Self> {
        Self::from_disk_usage(&daemon.request("GET", "/system/df?type=build-cache")?.json()?)
    }

    fn from_disk_usage(usage: &Value) -> io::Result<Self> {
        let mut cache = Self::default();
        for record in usage["BuildCache"].as_array().into_iter().flatten() {
            // Without its id a context cannot be removed, so the cache must not be kept.
            let Some(id) = record["ID"].as_str() else {
                return Err(io::Error::other("dockerd lists a record of its build cache without an id"));
            };
            let description = record["Description"].as_str().unwrap_or_default();

            cache.ids.insert(id.to_owned());
            if description.starts_with("local source for ") {
                cache.contexts.push(id.to_owned());
            }
            cache.bases.extend(pulled_tag(description).map(str::to_owned));
        }
        Ok(cache)
    }

    pub fn has_more_than(&self, other: &Self) -> bool {
        !self.ids.is_subset(&other.ids)
    }
}

/// Returns the image that a record's description names, if it was pulled by a tag.
fn pulled_tag(description: &str) -> Option<&str> {
    let name = description.strip_prefix("pulled from ")?.split('@').next()?;
    name.rsplit('/').next()?.contains(':').then_some(name)
}

/// Removes the copies of build contexts, which every job sends again and which may hold its token. Returns the rest.
pub fn remove_contexts(daemon: &Daemon) -> io::Result<BuildCache> {
    let prune = |name: &str, value: &str| {
        daemon.request("POST", &format!("/build/prune?all=1&{}", filter(name, value)))
    };
    prune("type", "source.local")?;
    // A context loses its type when a step mounts it writable, and the daemon has no filter for part of a description.
    let cache = BuildCache::read(daemon)?;
    if cache.contexts.is_empty() {
        return Ok(cache);
    }
    for id in &cache.contexts {
        prune("id", id)?;
    }
    BuildCache::read(daemon)
}

/// Removes everything but the build cache. `age` is how long the daemon has run.
pub fn remove_all_else(daemon: &Daemon, age: Duration) -> io::Result<()> {
    let containers = daemon.request("GET", "/containers/json?all=1")?.json()?;
    for id in containers.as_array().into_iter().flatten().filter_map(|container| container["Id"].as_str()) {
        // This fails for a container that is removing itself.
        let _removed = daemon.request("DELETE", &format!("/containers/{id}?force=1"));
    }
    daemon.request("POST", &format!("/images/prune?{}", filter("dangling", "false")))?;
    let idle = filter("until", &format!("{}s", age.as_secs() + 1));
    daemon.request("POST", &format!("/build/prune?all=1&keep-storage={IDLE_LAYERS_BYTES}&{idle}")).map(drop)
}

pub fn filter(name: &str, value: &str) -> String {
    let filters = json!({ name: [value] }).to_string();
    format!("filters={}", utf8_percent_encode(&filters, NON_ALPHANUMERIC))
}

/// Writes the archives, after the daemon has stopped.
pub fn archive(archives: &mut LayerArchives, max_bytes: u64) -> io::Result<Vec<Report>> {
    root::remove_emulators().context("remove the job's emulators")?;
    fs::write(in_engine(DATA).join(VERSION_FILE), engine_version()?)?;
    archives.save(&in_engine(DATA), &in_engine(RETURNED_LAYERS), max_bytes)
}

/// Lets the node have its layers back, after the daemon has stopped. A failure only costs the next job time.
pub fn give_back(archives: &LayerArchives) -> Vec<Report> {
    archives.give_back(&in_engine(DATA), &in_engine(RETURNED_LAYERS)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn context_keeps_its_id_after_a_record_without_a_description() -> io::Result<()> {
        let cache = BuildCache::from_disk_usage(&json!({ "BuildCache": [
            { "ID": "bare" },
            { "ID": "context", "Description": "local source for context" },
            { "ID": "step", "Description": "mount / from exec echo \"ID\":\"other\"" },
            { "ID": "tag", "Description": "pulled from docker.io/library/alpine:3@sha256:ab" },
            { "ID": "digest", "Description": "pulled from example.test:5000/app@sha256:ab" },
        ]}))?;
        assert_eq!(cache.contexts, ["context"]);
        assert_eq!(cache.bases, ["docker.io/library/alpine:3"]);
        assert_eq!(Vec::from_iter(cache.ids), ["bare", "context", "digest", "step", "tag"]);
        Ok(())
    }

    #[test]
    fn cache_may_be_empty_but_a_record_needs_an_id() -> io::Result<()> {
        assert!(BuildCache::from_disk_usage(&json!({ "BuildCache": null }))?.ids.is_empty());
        let without_id = json!({ "BuildCache": [{ "Description": "local source for context" }] });
        assert!(BuildCache::from_disk_usage(&without_id).is_err());
        Ok(())
    }

    #[test]
    fn filter_is_json_in_percent_encoding() {
        assert_eq!(filter("id", "a&\""), "filters=%7B%22id%22%3A%5B%22a%26%5C%22%22%5D%7D");
    }
}
