//! The job's side of Docker: a socket that makes the node start an engine at the first connection.

pub mod builder_event;
pub mod copy;
pub mod http;
pub mod json;
pub mod link;
pub mod mtu;
mod registries;
pub mod router;
pub mod ulimits;

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, Once, PoisonError};
use std::time::Duration;

use init_system::forward;
use job_protocol::docker_wire::{
    Access, DEFAULT_SOCKET, NODE_SOCKET, SETTINGS_FILE, SOCKET, START_PATH, Settings,
};
use job_protocol::wire::TOOLKIT;

use self::http::{Head, Response};
use self::link::Request;
use self::ulimits::HardLimits;

/// The limit for what an engine does in a moment.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// The limit for removing an engine's containers and images.
const FINISH_TIMEOUT: Duration = Duration::from_secs(120);
/// How many restarts of the node may interrupt the start of an engine.
const MAX_INTERRUPTIONS: usize = 3;

/// Completes when the job first asks for an engine.
static ENGINE_REQUESTED: Once = Once::new();

/// Starts to listen for Docker's clients, if the node asks for it. Returns the value of `DOCKER_HOST`, if they would
/// not find the socket without it.
pub fn start(control: &Path) -> io::Result<Option<String>> {
    let text = fs::read_to_string(control.join(SETTINGS_FILE)).unwrap_or_default();
    let Some(settings) = Settings::parse(&text) else { return Ok(None) };
    let access = settings.access;
    if access == Access::Rootful {
        return link::offer_mounts().map(|()| None);
    }
    let socket = control.join(SOCKET);
    let engine = LazyEngine { control: control.to_owned(), has_started: Mutex::default() };
    router::listen(&socket, engine, settings, &control.join(TOOLKIT))?;
    // Scripts look for the default socket to learn whether they have an engine. A runner image always has the link.
    let needs_variable = access == Access::Rootless
        && !link_default_socket(&socket)
        && std::env::var_os("DOCKER_HOST").is_none();
    Ok(needs_variable.then(|| format!("unix://{}", socket.display())))
}

/// Returns whether the default path leads to `socket`. Only some users may make that link.
fn link_default_socket(socket: &Path) -> bool {
    let link = Path::new(DEFAULT_SOCKET);
    let _linked = link.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| symlink(socket, link));
    fs::read_link(link).is_ok_and(|target| target == socket)
}

/// Ends the job's rootless engine, if it has one. Its processes are in the job's control group, which can be removed
/// only without them.
pub fn stop(is_cancelled: bool) {
    if ENGINE_REQUESTED.is_completed() {
        // An engine that does not answer ends with its container.
        let _stopped = if is_cancelled {
            Request::Abort.send(ANSWER_TIMEOUT)
        } else {
            Request::Finish.send(FINISH_TIMEOUT)
        };
    }
}

struct LazyEngine {
    control: PathBuf,
    has_started: Mutex<bool>,
}

impl LazyEngine {
    fn ask_node(&self) -> io::Result<Response> {
        // If this fails, so does the engine, which then tells the node why.
        ENGINE_REQUESTED.call_once(|| drop(link::offer_mounts()));
        let directory = File::open(self.control.join(TOOLKIT))?;
        let mut interruptions = 0;
        loop {
            match http::request(forward::connect_to_node(&directory, NODE_SOCKET)?, "POST", START_PATH, "") {
                Err(_) if interruptions < MAX_INTERRUPTIONS => interruptions += 1,
                answer => return answer,
            }
        }
    }
}

impl router::Engine for LazyEngine {
    fn connect(&self) -> Result<UnixStream, Response> {
        let mut has_started = self.has_started.lock().unwrap_or_else(PoisonError::into_inner);
        if !*has_started {
            let unreachable = |error| format!("cannot ask the job's node for a Docker engine: {error}");
            let answer = self.ask_node().map_err(|error| Response::unavailable(&unreachable(error)))?;
            if !answer.is_success() {
                return Err(answer);
            }
            *has_started = true;
        }
        drop(has_started);
        link::connect_to_daemon().map_err(|error| {
            Response::unavailable(&format!(
                "the job's Docker engine has ended ({error}); if it ran out of memory, raise x-troupe.resources.memory"
            ))
        })
    }

    fn hard_limits(&self) -> HardLimits {
        // A container with too high a limit then fails with the daemon's own message.
        link::ask_for_limits(ANSWER_TIMEOUT).unwrap_or_default()
    }

    fn prepare_builder(&self, request: &Head) {
        if let Err(error) = link::announce_builder_request(request, FINISH_TIMEOUT) {
            eprintln!("troupe-init: the layers of a builder are not kept: {error}");
        }
    }

    fn mirror_ports(&self) {
        // The engine also looks at the ports by itself, a moment later.
        let _mirrored = Request::MirrorPorts.send(ANSWER_TIMEOUT);
    }
}
