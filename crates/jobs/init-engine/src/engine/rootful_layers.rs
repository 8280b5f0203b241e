//! Keeps the layers of the builders in a rootful engine. Its daemon runs on meanwhile, so its own are not kept.

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread;

use init_system::parallel::joined;
use job_protocol::docker_wire::{DEFAULT_SOCKET, ENGINE_DIRECTORY, Report};

use super::builders::{Builders, KEPT};
use super::layer_archives::{Format, LayerArchives, save_output};
use super::layers::DATA;
use super::{Context, tree_archive};
use crate::docker::builder_event::BuilderEvent;

pub struct RootfulLayers {
    builders: Builders,
    /// The size limit of the new archive, which is 0 if the job saves none.
    max_bytes: u64,
    /// Opened for the first builder.
    archives: Option<LayerArchives>,
    reports: Vec<Report>,
}

impl RootfulLayers {
    pub fn new(max_bytes: u64) -> Self {
        let builders = Builders::new(|| UnixStream::connect(DEFAULT_SOCKET), DATA.into(), max_bytes > 0);
        Self { builders, max_bytes, archives: None, reports: Vec::new() }
    }

    pub fn prepare(&mut self, event: BuilderEvent<'_>) {
        if self.archives.is_none()
            && let Err(error) = self.restore()
        {
            self.reports.push(Report::Note(format!("started without the kept layers: {error}")));
        }
        self.builders.prepare(event);
    }

    /// Call after the job has ended. Returns the reports for the node.
    pub fn finish(&mut self) -> Vec<Report> {
        let mut reports = std::mem::take(&mut self.reports);
        let has_news = self.builders.finish(|text| reports.push(Report::Note(text)));
        match has_news.and_then(|has| has.then(|| self.archive()).transpose()) {
            Ok(archived) => reports.extend(archived.into_iter().flatten()),
            Err(error) => reports.push(Report::Note(format!("built layers are not kept: {error}"))),
        }
        reports
    }

    fn restore(&mut self) -> io::Result<()> {
        // The new file tells the node that the engine has had a builder.
        let archives = LayerArchives::open(Path::new(ENGINE_DIRECTORY), Format { pack, unpack })?;
        let archives = self.archives.insert(archives);

        // No builder may find half a state.
        let kept = Path::new(DATA).join(KEPT);
        let unfinished = kept.with_extension("new");
        if archives.restore(&unfinished, &kept.with_extension("in"))? {
            fs::rename(unfinished, kept)?;
        }
        Ok(())
    }

    fn archive(&mut self) -> io::Result<Vec<Report>> {
        let archives = self.archives.as_mut().ok_or(io::ErrorKind::NotFound)?;
        let kept = Path::new(DATA).join(KEPT);
        archives.save(&kept, &kept.with_extension("out"), self.max_bytes)
    }
}

fn unpack(archive: File, folder: &Path) -> io::Result<()> {
    let mut gzip = start_gzip("-d", archive.into())?;
    let output = gzip.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
    let unpacked = tree_archive::unpack(&mut BufReader::new(output), folder);
    let status = gzip.wait()?;

    unpacked.context("unpack them")?;
    if !status.success() {
        return Err(io::Error::other(format!("gzip has failed with {status}")));
    }
    Ok(())
}

fn pack(folder: &Path, to: &File, max_bytes: u64) -> io::Result<()> {
    let mut gzip = start_gzip("-1", Stdio::piped())?;
    let mut input = BufWriter::new(gzip.stdin.take().ok_or(io::ErrorKind::BrokenPipe)?);

    thread::scope(|scope| {
        let packer =
            thread::Builder::new().spawn_scoped(scope, move || tree_archive::pack(folder, &mut input))?;
        save_output("gzip", gzip, to, max_bytes).and(joined(packer))
    })
}

/// Prefers pigz, which uses several CPUs, and which Docker's own image has.
fn start_gzip(option: &str, input: Stdio) -> io::Result<Child> {
    let program = if Command::new("pigz").arg("--version").output().is_ok() { "pigz" } else { "gzip" };
    Command::new(program).arg(option).stdin(input).stdout(Stdio::piped()).spawn().context("run gzip")
}
