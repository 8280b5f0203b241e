//! Moves the state of Buildx's builders between their volumes and the kept layers (docs/adr/0089).
//!
//! A builder's name is random, so its state is kept under its place in the order of starts, and the id of its image.
//! Nothing here starts a program outside the builder's container.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::Context;
use super::layers::IDLE_LAYERS_BYTES;
use crate::docker::builder_event::{BuilderAction, BuilderEvent, VOLUME_SUFFIX};
use crate::docker::http::{self, Response};

/// The folder in the daemon's data directory with the states that no builder uses now.
pub const KEPT: &str = "troupe-builders";
/// The file in a state that lists the ids of BuildKit's records.
const RECORDS_FILE: &str = "troupe-records";
/// Filters for the copies of contexts. A context loses its type when a step mounts it writable. The clone behind a
/// checkout has no type, and its configuration has the password of its URL.
const CONTEXTS: [&str; 5] = [
    "type==source.local",
    "type==source.git.checkout",
    "description~=^local.source.for",
    "description~=^git.snapshot.for",
    "description~=^shared.git.repo",
];
/// A cache mount looks idle whenever its step is a cache hit, but the next miss needs it.
const NO_CACHE_MOUNTS: &str = "type!=exec.cachemount";
const MAX_BUILDERS: usize = 8;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const NOT_FOUND: u16 = 404;

pub struct Builders {
    api: Api,
    /// The daemon's data directory.
    data: PathBuf,
    /// Whether the job may save layers.
    keeps: bool,
    all: Vec<Builder>,
    /// Lines for the job's log.
    notes: BTreeSet<String>,
}

struct Builder {
    name: String,
    volume: PathBuf,
    /// Its folder in [`KEPT`].
    place: PathBuf,
    began: Instant,
    phase: Phase,
}

enum Phase {
    Started,
    /// The state has only what may be kept: the records with these ids.
    Pruned(BTreeSet<String>),
    Kept {
        has_news: bool,
    },
    /// The volume is gone with its state.
    Dropped,
}

#[derive(Clone, Copy)]
struct Api(fn() -> io::Result<UnixStream>);

impl Builders {
    pub fn new(connect: fn() -> io::Result<UnixStream>, data: PathBuf, keeps: bool) -> Self {
        Self { api: Api(connect), data, keeps, all: Vec::new(), notes: BTreeSet::new() }
    }

    /// Call before the daemon gets the request. A failure costs only the layers.
    pub fn prepare(&mut self, BuilderEvent { action, name }: BuilderEvent<'_>) {
        let api = self.api;
        let known = self.all.iter_mut().find(|one| one.name == name && one.has_volume());
        let result = match (action, known) {
            (BuilderAction::Start, None) => self.add(name),
            (BuilderAction::Start, Some(builder)) => {
                builder.phase = Phase::Started;
                Ok(())
            }
            (BuilderAction::Stop, Some(builder)) if self.keeps => builder.prune(api),
            (BuilderAction::RemoveVolume, Some(builder)) => match api.send("GET", &inspection(name), "") {
                Ok(response) if response.status == NOT_FOUND => builder.release(self.keeps),
                // The daemon does not remove the volume of a container.
                other => other.map(drop),
            },
            _ => Ok(()),
        };
        self.notes.extend(result.err().as_ref().map(describe));
    }

    /// Stops the builders that the job has left, and leaves only their states and those of the removed ones in
    /// [`KEPT`]. Returns whether one has built something.
    pub fn finish(&mut self, note: impl FnMut(String)) -> io::Result<bool> {
        for builder in self.all.iter_mut().filter(|one| self.keeps && one.has_volume()) {
            let stopped = builder.prune(self.api).and_then(|()| builder.stop(self.api));
            self.notes.extend(stopped.and_then(|()| builder.release(true)).err().as_ref().map(describe));
        }
        std::mem::take(&mut self.notes).into_iter().for_each(note);
        for entry in fs::read_dir(self.data.join(KEPT)).into_iter().flatten().filter(|_| self.keeps) {
            let path = entry?.path();
            if !self.all.iter().any(|one| one.place == path) {
                fs::remove_dir_all(path).context("remove the layers of an earlier builder")?;
            }
        }
        Ok(self.all.iter().any(|one| matches!(one.phase, Phase::Kept { has_news: true })))
    }

    fn add(&mut self, name: &str) -> io::Result<()> {
        if self.all.len() == MAX_BUILDERS {
            return Err(io::Error::other(format!("the job has more than {MAX_BUILDERS} builders")));
        }
        let container = self.api.object("GET", &inspection(name), "")?;
        let volume = self.data.join("volumes").join(format!("{name}{VOLUME_SUFFIX}")).join("_data");
        if fs::read_dir(&volume).context("read its volume")?.next().is_some() || is_running(&container) {
            return Err(io::Error::other("the workflow has filled its volume"));
        }
        let image = container["Image"]
            .as_str()
            .unwrap_or_default()
            .replace(|c: char| !c.is_ascii_alphanumeric(), "-");
        let kept = self.data.join(KEPT);
        fs::create_dir_all(&kept)?;
        let prefix = format!("{}-", self.all.len());
        let place = kept.join(format!("{prefix}{image}"));
        if place.exists() {
            fs::rename(&place, &volume).context("fill its volume")?;
        } else if fs::read_dir(&kept)?
            .flatten()
            .any(|one| one.file_name().to_string_lossy().starts_with(&prefix))
        {
            self.notes
                .insert("a builder started empty, because the kept layers are of another image".to_owned());
        }
        self.all.push(Builder {
            name: name.to_owned(),
            volume,
            place,
            began: Instant::now(),
            phase: Phase::Started,
        });
        Ok(())
    }
}

impl Builder {
    fn has_volume(&self) -> bool {
        matches!(self.phase, Phase::Started | Phase::Pruned(_))
    }

    /// Removes the history, which has the arguments of builds, and the contexts, which may hold the job's token.
    /// Only BuildKit can do that, so a builder that has stopped stays as it is.
    fn prune(&mut self, api: Api) -> io::Result<()> {
        if !api.send("GET", &inspection(&self.name), "")?.json().is_ok_and(|container| is_running(&container))
        {
            return Ok(());
        }
        self.phase = Phase::Started;
        api.buildctl(&self.name, "prune-histories")?;
        api.buildctl(&self.name, &format!("prune --all --filter {}", CONTEXTS.join(" --filter ")))?;
        // The margin is for the time until the command runs.
        let seconds = (self.began.elapsed() + REQUEST_TIMEOUT).as_secs();
        let megabytes = IDLE_LAYERS_BYTES / 1_000_000;
        api.buildctl(
            &self.name,
            &format!(
                "prune --all --keep-duration {seconds}s --keep-storage {megabytes} --filter {NO_CACHE_MOUNTS}"
            ),
        )?;
        let usage = api.buildctl(&self.name, "du --verbose")?;
        let ids = usage.lines().filter_map(|line| line.strip_prefix("ID:"));
        self.phase = Phase::Pruned(ids.map(|id| id.trim().to_owned()).collect());
        Ok(())
    }

    fn stop(&self, api: Api) -> io::Result<()> {
        // The container may have stopped already, or be gone.
        let response = api.send("POST", &format!("/containers/{}/stop", self.name), "")?;
        if response.status < 500 { Ok(()) } else { Err(io::Error::other(response.body)) }
    }

    /// Gives up the volume of a builder that has stopped, and first takes its state out if the job `keeps` it.
    fn release(&mut self, keeps: bool) -> io::Result<()> {
        let records = match std::mem::replace(&mut self.phase, Phase::Dropped) {
            _ if !keeps => return Ok(()),
            Phase::Pruned(records) => records,
            _ => return Err(io::Error::other("it ended before its history and contexts were removed")),
        };
        let has_news =
            replace_records(&self.volume.join(RECORDS_FILE), &records).context("write to its volume")?;
        // The free pages of this database still have the deleted history.
        let history = self.volume.join("history.db");
        if history.exists() {
            fs::remove_file(history)?;
        }
        fs::rename(&self.volume, &self.place).context("empty its volume")?;
        self.phase = Phase::Kept { has_news };
        fs::create_dir(&self.volume)
    }
}

impl Api {
    fn send(self, method: &str, target: &str, body: &str) -> io::Result<Response> {
        let socket = self.0()?;
        socket.set_read_timeout(Some(REQUEST_TIMEOUT))?;
        http::request(socket, method, target, body).context("get an answer from dockerd")
    }

    fn object(self, method: &str, target: &str, body: &str) -> io::Result<Value> {
        let response = self.send(method, target, body)?;
        if response.is_success() { response.json() } else { Err(io::Error::other(response.body)) }
    }

    /// Returns the command's output. With a terminal, the daemon sends that as plain text.
    fn buildctl(self, container: &str, arguments: &str) -> io::Result<String> {
        let command = format!("buildctl {arguments}");
        let words = Vec::from_iter(command.split(' '));
        let body = json!({ "Cmd": words, "Tty": true, "AttachStdout": true, "AttachStderr": true });
        let exec = self.object("POST", &format!("/containers/{container}/exec"), &body.to_string())?;
        let id = exec["Id"].as_str().unwrap_or_default();

        let output = self.send("POST", &format!("/exec/{id}/start"), r#"{"Tty":true}"#)?.body;
        if self.object("GET", &format!("/exec/{id}/json"), "")?["ExitCode"] == 0 {
            return Ok(output);
        }
        Err(io::Error::other(format!(
            "`{command}` has failed: {}",
            output.lines().next_back().unwrap_or_default()
        )))
    }
}

fn inspection(container: &str) -> String {
    format!("/containers/{container}/json")
}

fn is_running(container: &Value) -> bool {
    container["State"]["Running"] == true
}

/// Returns whether the file lacked one of the records.
fn replace_records(file: &Path, records: &BTreeSet<String>) -> io::Result<bool> {
    let known = BTreeSet::from_iter(fs::read_to_string(file).unwrap_or_default().lines().map(str::to_owned));
    fs::write(file, Vec::from_iter(records.iter().map(String::as_str)).join("\n"))?;
    Ok(!records.is_subset(&known))
}

fn describe(error: &io::Error) -> String {
    format!("the layers of a builder are not kept: {:.300}", error.to_string().trim())
}
