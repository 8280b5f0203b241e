//! Keeps the layers of the builders in a rootful engine. Its daemon runs on meanwhile, so its own are not kept.

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use job_protocol::docker_wire::{DEFAULT_SOCKET, ENGINE_DIRECTORY, NEW_LAYERS_FILE, OLD_LAYERS_FILE, Report};

use super::builders::{Builders, KEPT};
use super::layers::{self, DATA};
use super::{Context, tree_archive};
use crate::docker::builder_event::BuilderEvent;

pub struct RootfulLayers {
    builders: Builders,
    /// The size limit of the new archive, which is 0 if the job saves none.
    max_bytes: u64,
    has_begun: bool,
    reports: Vec<Report>,
}

impl RootfulLayers {
    pub fn new(max_bytes: u64) -> Self {
        let builders = Builders::new(|| UnixStream::connect(DEFAULT_SOCKET), DATA.into(), max_bytes > 0);
        Self { builders, max_bytes, has_begun: false, reports: Vec::new() }
    }

    pub fn prepare(&mut self, event: BuilderEvent<'_>) {
        if !std::mem::replace(&mut self.has_begun, true)
            && let Err(error) = restore()
        {
            self.reports.push(Report::Note(format!("started without the kept layers: {error}")));
        }
        self.builders.prepare(event);
    }

    /// Call after the job has ended. Returns the reports for the node.
    pub fn finish(&mut self) -> Vec<Report> {
        let mut reports = std::mem::take(&mut self.reports);
        let has_news = self.builders.finish(|text| reports.push(Report::Note(text)));
        match has_news.and_then(|has| has.then(|| archive(self.max_bytes)).transpose()) {
            Ok(archived) => reports.extend(archived.map(|()| Report::Archived)),
            Err(error) => reports.push(Report::Note(format!("built layers are not kept: {error}"))),
        }
        reports
    }
}

fn restore() -> io::Result<()> {
    let shared = Path::new(ENGINE_DIRECTORY);
    // This tells the node that the engine has had a builder.
    File::create(shared.join(NEW_LAYERS_FILE))?;
    let Ok(old) = File::open(shared.join(OLD_LAYERS_FILE)) else { return Ok(()) };
    // No builder may find half a state.
    let unfinished = Path::new(DATA).join(KEPT).with_extension("new");
    fs::create_dir(&unfinished)?;
    let mut gzip = start_gzip("-d", old.into())?;
    let output = gzip.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
    let unpacked = tree_archive::unpack(&mut BufReader::new(output), &unfinished);
    let status = gzip.wait()?;
    unpacked.context("unpack them")?;
    if !status.success() {
        return Err(io::Error::other(format!("gzip has failed with {status}")));
    }
    fs::rename(unfinished, Path::new(DATA).join(KEPT))
}

fn archive(max_bytes: u64) -> io::Result<()> {
    let to = File::create(Path::new(ENGINE_DIRECTORY).join(NEW_LAYERS_FILE))?;
    let mut gzip = start_gzip("-1", Stdio::piped())?;
    let mut input = BufWriter::new(gzip.stdin.take().ok_or(io::ErrorKind::BrokenPipe)?);
    let pack = move || tree_archive::pack(&Path::new(DATA).join(KEPT), &mut input);
    let packer = std::thread::Builder::new().spawn(pack)?;
    let saved = layers::save_output("gzip", gzip, to, max_bytes);
    saved.and(packer.join().unwrap_or_else(|_| Err(io::Error::other("a thread has panicked"))))
}

/// Prefers pigz, which uses several CPUs, and which Docker's own image has.
fn start_gzip(option: &str, input: Stdio) -> io::Result<Child> {
    let program = if Command::new("pigz").arg("--version").output().is_ok() { "pigz" } else { "gzip" };
    Command::new(program).arg(option).stdin(input).stdout(Stdio::piped()).spawn().context("run gzip")
}
