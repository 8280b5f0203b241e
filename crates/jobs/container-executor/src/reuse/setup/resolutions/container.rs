//! Asks pip's indexes and apt in a container of a snapshot's image. It has the job's network, proxy and CAs.
//!
//! The container is a sidecar of the attempt. So the permit ends it, and the attempt's end removes it if this code cannot.

use std::fs::{self, File, Permissions};
use std::io::{self, Read, Seek};
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use attempt::attempt_state::{RunningAttempt, container_lease};
use containers::options::ContainerOptions;
use containers::prepared::snapshot_image;
use containers::{ContainerExtras, ContainerRole, Mount, SidecarSpec};
use futures::StreamExt;
use job_protocol::wire::REMOVED_PATHS_FILE;
use rustix::fs::OFlags;
use sha2::{Digest as _, Sha256};
use shortcuts::resolutions::apt;
use shortcuts::resolutions::pip::Listing;
use storage::caches::CHUNK_BYTES;
use tokio_util::io::ReaderStream;
use traced::blocking;

use crate::machine::ContainerMachine;

const TIME_LIMIT: Duration = Duration::from_secs(90);
const MAX_ANSWER_BYTES: u64 = 256 << 20;
/// The container has no other user to protect, and some jobs lack the right to change theirs.
const UPDATE_OPTIONS: [&str; 2] = ["-oAPT::Update::Error-Mode=any", "-oAPT::Sandbox::User=root"];
/// Many images turn this cache off. It spares each simulation but the first most of its time.
const CACHE_OPTION: &str = "-oDir::Cache::srcpkgcache=/var/cache/apt/srcpkgcache.bin";

#[derive(Debug, thiserror::Error)]
pub(crate) enum AskError {
    #[error("this node runs jobs as plain processes")]
    PlainProcesses,
    /// Holds the last line of the container's output.
    #[error("{0}")]
    Failed(String),
    #[error("timed out after {} s", TIME_LIMIT.as_secs())]
    TimedOut,
    #[error("the answer is not understood")]
    BadAnswer,
    #[error(transparent)]
    Engine(#[from] containers::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
}

pub(super) struct Answers {
    /// One for each page.
    pub(super) listings: Vec<Listing>,
    /// One for each of apt's installs.
    pub(super) simulations: Vec<String>,
    /// A layer with apt's lists, if they differ from those of the image.
    pub(super) lists: Option<File>,
}

pub(super) async fn ask(
    machine: &ContainerMachine,
    running: &RunningAttempt,
    image: &str,
    pages: Vec<String>,
    apt: &apt::Questions,
) -> Result<Answers, AskError> {
    // A container from before a restart, or about another snapshot, would be adopted with its old answers.
    remove_container(machine).await?;

    let folder = machine.directories.staging.join("resolutions");
    let files = question_files(&pages, apt, machine.folders.temp_path());
    let network = running.inputs.network.clone();
    let to = folder.clone();
    blocking(move || write_files(&to, &files).and_then(|()| network.write_files(&to, &to))).await?;

    let spec = container_spec(machine, running, image, folder.clone());
    let ended = tokio::time::timeout(TIME_LIMIT, run(machine, spec)).await;
    remove_container(machine).await?;
    ended.map_err(|_| AskError::TimedOut)??;

    let installs = apt.installs.len();
    blocking(move || Ok(read_answers(&folder, &pages, installs))).await?
}

/// Returns the name of an image that has `lists` on top of `image`.
pub(super) async fn add_lists(
    machine: &ContainerMachine,
    image: &str,
    lists: File,
) -> Result<String, AskError> {
    let engine = &machine.executor.engine;
    let base = engine.sidecars().ok_or(AskError::PlainProcesses)?.image_id(image).await?;
    let seed = Sha256::new_with_prefix(&base);
    let (digest, lists) = blocking(move || Ok((hash_file(seed, &lists)?, lists))).await?;

    let name = snapshot_image(&digest, &base);
    let layer = ReaderStream::with_capacity(tokio::fs::File::from_std(lists), CHUNK_BYTES);
    engine.preparing().ok_or(AskError::PlainProcesses)?.add_layer(&name, &base, layer.boxed()).await?;
    Ok(name)
}

/// Leaves the file at its start. Blocking.
fn hash_file(mut hasher: Sha256, mut file: &File) -> io::Result<[u8; 32]> {
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        match file.read(&mut chunk)? {
            0 => return file.rewind().map(|()| hasher.finalize().into()),
            count => hasher.update(&chunk[..count]),
        }
    }
}

/// Returns the names and texts of the files that `ask.sh` reads. `inside` is their folder in the container.
fn question_files(pages: &[String], apt: &apt::Questions, inside: &str) -> Vec<(String, String)> {
    let mut files = vec![
        ("ask.sh".to_owned(), include_str!("ask.sh").to_owned()),
        ("list_pages.py".to_owned(), include_str!("list_pages.py").to_owned()),
        ("pages".to_owned(), terminated(pages.iter().map(String::as_str), '\n')),
        ("sources".to_owned(), terminated(apt.sources.iter().map(String::as_str), '\n')),
    ];
    for (number, update) in apt.updates.iter().enumerate() {
        files.push((format!("update-{number}.words"), with_options(update, &UPDATE_OPTIONS)));
    }
    for (number, install) in apt.installs.iter().enumerate() {
        let status = format!("-oDir::State::status={inside}/status-{number}");
        let words = with_options(&install.words, &["--simulate", &status]);
        files.push((format!("install-{number}.words"), words));
        files.push((format!("status-{number}"), install.status.clone()));
    }
    files
}

fn with_options(command: &[String], options: &[&str]) -> String {
    let mut words = command.iter().map(String::as_str);
    let program = words.next().into_iter();
    terminated(program.chain([CACHE_OPTION]).chain(options.iter().copied()).chain(words), '\0')
}

fn terminated<'a>(items: impl Iterator<Item = &'a str>, end: char) -> String {
    items.flat_map(|item| item.chars().chain([end])).collect()
}

/// The container's root may be any user of this machine. Blocking.
fn write_files(folder: &Path, files: &[(String, String)]) -> io::Result<()> {
    safe_fs::remove_tree(folder)?;
    fs::create_dir_all(folder)?;
    fs::set_permissions(folder, Permissions::from_mode(0o777))?;

    for (name, text) in files {
        let path = folder.join(name);
        fs::write(&path, text)?;
        fs::set_permissions(&path, Permissions::from_mode(0o644))?;
    }
    Ok(())
}

/// `folder` takes the place of the job's temporary folder, in which the job's variables expect the node's CAs.
fn container_spec(
    machine: &ContainerMachine,
    running: &RunningAttempt,
    image: &str,
    folder: PathBuf,
) -> SidecarSpec {
    let RunningAttempt { node, task, inputs, directories, .. } = running;
    let inside = machine.folders.temp_path();
    let of_job = &inputs.containers.extras;
    let options = ContainerOptions {
        user: Some("0".to_owned()),
        env: of_job.options.env.clone(),
        network: of_job.options.network.clone(),
        ..ContainerOptions::default()
    };

    SidecarSpec {
        attempt: task.attempt,
        fence: task.fence,
        part: ContainerRole::Resolver,
        image: image.to_owned(),
        permit: directories.permit.clone(),
        mounts: vec![Mount::writable(folder, inside)],
        workdir: Some(inside.to_owned()),
        env: inputs.env.clone().into_iter().collect(),
        entrypoint: Some(["/bin/sh", "ask.sh", REMOVED_PATHS_FILE].map(str::to_owned).into()),
        command: None,
        resources: inputs.containers.resources,
        pids: node.options.pids,
        slot: task.slot,
        extras: ContainerExtras {
            options,
            cpu_weight_millis: of_job.cpu_weight_millis,
            rights: of_job.rights,
            ..ContainerExtras::default()
        },
        lease: container_lease(task),
    }
}

async fn run(machine: &ContainerMachine, spec: SidecarSpec) -> Result<(), AskError> {
    let engine = &machine.executor.engine;
    let sidecars = engine.sidecars().ok_or(AskError::PlainProcesses)?;
    let (id, _) = sidecars.start_sidecar(spec, false).await?;
    let code = engine.wait(&id).await?.code;
    if code == 0 {
        return Ok(());
    }

    let output = sidecars.last_output(&id, 1).await?;
    let line = String::from_utf8_lossy(&output).trim().to_owned();
    Err(AskError::Failed(if line.is_empty() { format!("exit code {code}") } else { line }))
}

async fn remove_container(machine: &ContainerMachine) -> Result<(), containers::Error> {
    let is_resolver = |role: &ContainerRole| *role == ContainerRole::Resolver;
    machine.executor.try_remove_containers(machine.attempt, machine.fence, is_resolver).await
}

/// Blocking.
fn read_answers(folder: &Path, pages: &[String], installs: usize) -> Result<Answers, AskError> {
    let listed = if pages.is_empty() { String::new() } else { read_text(open(folder, "pages.out")?)? };
    let listings = Listing::parse_all(&listed, pages).ok_or(AskError::BadAnswer)?;

    let mut simulations = Vec::new();
    for number in 0..installs {
        simulations.push(read_text(open(folder, &format!("install-{number}.words.out"))?)?);
    }

    let lists = match open(folder, "lists.tar") {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        opened => Some(opened?),
    };
    Ok(Answers { listings, simulations, lists })
}

/// Follows no link, because the programs of a snapshot may have written anything. Blocking.
fn open(folder: &Path, name: &str) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY;
    let file =
        File::from(safe_fs::open_beneath(safe_fs::open_root(folder)?.as_fd(), Path::new(name), flags)?);
    if file.metadata()?.is_file() { Ok(file) } else { Err(io::ErrorKind::InvalidData.into()) }
}

/// Blocking.
pub(super) fn read_text(file: File) -> io::Result<String> {
    let mut bytes = Vec::new();
    if file.take(MAX_ANSWER_BYTES).read_to_end(&mut bytes)? as u64 == MAX_ANSWER_BYTES {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
