//! Keeps the helper container of the network guard running (docs/adr/0095).

use std::path::PathBuf;
use std::time::{Duration, Instant};

use futures::TryStreamExt;
use job_protocol::packet_wire;
use network_guard::{GuardError, HelperSocket, NetworkGuard};
use tokio::sync::Mutex;

use super::body::{INIT, bind};
use super::classify_error::{excerpt, start_error};
use super::engine::Engine;
use super::host_script::HOST_ROOT;
use crate::{ContainerId, Error};

const ACTION: &str = "start the network guard";
const START_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_secs(30);
/// From this version on, Docker asks the machine's name servers from the machine's network, not the container's.
const RESOLVES_ON_HOST_SINCE: u32 = 28;

#[derive(Debug)]
pub(super) struct GuardHelper {
    pub(super) guard: NetworkGuard,
    /// Holds the socket to which the helper connects.
    directory: PathBuf,
    /// When and why the last start has failed. Held during a start.
    failure: Mutex<Option<(Instant, String)>>,
}

impl GuardHelper {
    pub(super) fn new(guard: NetworkGuard, directory: PathBuf) -> Self {
        Self { guard, directory, failure: Mutex::default() }
    }

    /// Cheap while the guard is serving, and for a while after it has failed to start.
    pub(super) async fn ensure(&self, engine: &Engine) -> Result<(), Error> {
        let mut failure = self.failure.lock().await;
        match self.guard.is_connected() {
            Ok(true) => return Ok(()),
            Ok(false) => {}
            Err(error) => tracing::warn!(%error, "starting the network guard again"),
        }
        let why = match &*failure {
            Some((at, why)) if at.elapsed() < RETRY_DELAY => why.clone(),
            _ => {
                let why = match tokio::time::timeout(START_TIMEOUT, Box::pin(self.start(engine))).await {
                    Ok(Err(Error::Machine { why, .. })) => why.to_string(),
                    Ok(Err(Error::Refused { why, .. })) => why,
                    Err(_) => "timed out waiting for its helper container".to_owned(),
                    Ok(started) => return started,
                };
                *failure = Some((Instant::now(), why.clone()));
                why
            }
        };
        Err(Error::Machine { action: ACTION, why: why.into() })
    }

    async fn start(&self, engine: &Engine) -> Result<(), Error> {
        let failed = |error: GuardError| Error::Machine { action: ACTION, why: error.into() };
        let name = format!("troupe-{}-packets", engine.node);
        // A helper whose start was abandoned must not connect to the new socket.
        engine.remove_interrupted_helper(&name).await?;
        let socket = HelperSocket::bind(&self.directory).map_err(failed)?;
        let mut body = engine.host_script_body(HOST_ROOT.to_owned(), &["NET_ADMIN", "NET_RAW"]);
        body.entrypoint = Some([INIT, packet_wire::SUBCOMMAND].map(str::to_owned).into());
        // A first process ignores TERM, which would delay the engine's own stop.
        body.stop_signal = Some("SIGKILL".to_owned());
        let host = body.host_config.get_or_insert_default();
        host.binds.get_or_insert_default().push(bind(&socket.path, packet_wire::SOCKET, "rw")?);
        host.auto_remove = Some(true);
        engine.create_helper(&name, ACTION, body).await?;
        let output = engine.attach_output(&ContainerId(name.clone())).await?;
        engine.start_container(&name).await.map_err(|error| start_error(ACTION, &error))?;
        // A proxy in front of the engine may hide its version.
        let version = engine.docker.version().await.ok().and_then(|about| about.version);
        let major = version.and_then(|version| version.split('.').next()?.parse::<u32>().ok());
        let resolves_on_host = major.is_none_or(|major| major >= RESOLVES_ON_HOST_SINCE);
        tokio::select! {
            biased;
            connected = self.guard.connect(socket, resolves_on_host) => connected.map_err(failed),
            output = output.try_collect::<Vec<_>>() => {
                let output = excerpt(&String::from_utf8_lossy(&output?.concat()));
                Err(Error::Refused { action: ACTION, why: format!("its helper container has ended: {output}") })
            }
        }
    }
}
