//! `troupe node`: runs a node in this process.

use std::path::Path;
use std::sync::OnceLock;
use std::time::Duration;

use actors::health::StatusBoard;
use metrics_exporter_prometheus::PrometheusHandle;
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::{Failure, join, rejoin};
use crate::config::{Config, Role};
use crate::server::{Error, OWN_PROGRAM, RunningNode, Server, Worker};
use crate::{headroom, log_queue, logging, open_files, telemetry, watchdog};

/// How long a node may take to stop, which a disk that hangs can hold up. systemd allows 30 seconds.
const STOP_TIMEOUT: Duration = Duration::from_secs(25);

/// Runs a node until SIGTERM or SIGINT. SIGHUP reloads its certificates and keys.
pub async fn run(path: Option<&Path>, ticket: Option<&raft_store::JoinTicket>) -> Result<(), Failure> {
    let actors = OnceLock::new();
    tokio::select! {
        ended = Box::pin(start_and_supervise(path, ticket, &actors)) => ended,
        never = watchdog::feed(&actors) => match never {},
    }
}

async fn start_and_supervise(
    path: Option<&Path>,
    ticket: Option<&raft_store::JoinTicket>,
    actors: &OnceLock<StatusBoard>,
) -> Result<(), Failure> {
    // An error in the configuration must not wait for the reader of stderr either.
    log_queue::start()?;

    let mut config = Config::load_for_node(path)?;
    config.network.adopt()?;
    logging::start(&config.log)?;
    open_files::fit_connection_limit(&mut config);
    headroom::fit_process_limit(&mut config);
    headroom::lower_oom_score();
    if let Some(ticket) = ticket {
        rejoin::prepare(&config, ticket, None).await?;
        join::join(&config, ticket, None).await?;
    }
    let handle = telemetry::start_metrics()?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let hangup = signal(SignalKind::hangup())?;
    if config.node.role == Role::Peer {
        let server = Box::pin(Server::start(&config)).await?;
        actors.get_or_init(|| server.parts().1.board().clone());
        return Box::pin(supervise(server, &config, handle, [terminate, interrupt, hangup])).await;
    }
    let worker = tokio::select! {
        worker = Box::pin(Worker::start(&config, Path::new(OWN_PROGRAM))) => worker?,
        _ = terminate.recv() => return Ok(()),
        _ = interrupt.recv() => return Ok(()),
    };
    actors.get_or_init(|| worker.parts().1.board().clone());
    Box::pin(supervise(worker, &config, handle, [terminate, interrupt, hangup])).await
}

async fn supervise(
    mut server: impl RunningNode,
    config: &Config,
    handle: PrometheusHandle,
    [mut terminate, mut interrupt, mut hangup]: [Signal; 3],
) -> Result<(), Failure> {
    server.watch_log();
    if let Err(error) = server.serve_metrics(config, handle).await {
        server.stop().await;
        return Err(error.into());
    }
    let mut failed = loop {
        tokio::select! {
            _ = terminate.recv() => break None,
            _ = interrupt.recv() => break None,
            _ = hangup.recv() => server.reload_files(),
            error = server.failed() => break Some(error),
        }
    };
    if failed.is_none() {
        let left = server.leave();
        tokio::select! {
            () = left => {}
            _ = terminate.recv() => tracing::warn!("second signal: stopping now, jobs here keep running"),
            _ = interrupt.recv() => tracing::warn!("second signal: stopping now, jobs here keep running"),
            error = server.failed() => failed = Some(error),
        }
    }
    tracing::info!(error = failed.as_ref().map(tracing::field::display), "stopping");
    if let Some(Error::Removed { .. } | Error::WorkerRemoved) = failed {
        server.end_attempts().await;
    }

    if tokio::time::timeout(STOP_TIMEOUT, server.stop()).await.is_err() {
        tracing::warn!("timed out stopping, perhaps because a disk hangs; ending the process anyway");
    }
    failed.map_or(Ok(()), |error| Err(error.into()))
}
