//! `troupe node`: runs a node in this process.

use std::path::Path;

use tokio::signal::unix::{SignalKind, signal};

use super::{Failure, join};
use crate::config::Config;
use crate::server::Server;
use crate::{logging, open_files, telemetry};

/// Runs a node until SIGTERM or SIGINT. SIGHUP reloads its certificates and keys.
pub async fn run(path: Option<&Path>, ticket: Option<&raft_store::JoinTicket>) -> Result<(), Failure> {
    let mut config = Config::load(path)?;
    logging::start(&config.log)?;
    open_files::fit_connection_limit(&mut config.http);
    if let Some(ticket) = ticket {
        join::join(&config, ticket, None).await?;
    }
    let handle = telemetry::start_metrics()?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut hangup = signal(SignalKind::hangup())?;
    let mut server = Server::start(&config).await?;
    if let Err(error) = server.serve_metrics(&config.metrics.listen, handle).await {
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
    if let Some(crate::server::Error::Removed { .. }) = failed {
        server.end_attempts().await;
    }
    server.stop().await;
    failed.map_or(Ok(()), |error| Err(error.into()))
}
