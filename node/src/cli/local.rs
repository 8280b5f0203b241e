//! Commands that need no other node: `node`, `config`, `ca`.
//!
//! Must not depend on the HTTP API.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use clap::Subcommand;
use tokio::signal::unix::{SignalKind, signal};

use super::{Failure, join, table};
use crate::config::{Config, reference};
use crate::server::Server;
use crate::{open_files, telemetry};

#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// Print the configuration that a node would use, with environment variables applied.
    Print {
        /// Configuration file; without one, only defaults and environment variables apply.
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
    },
    /// Print every setting with its meaning and default.
    Reference,
}

#[derive(Debug, Subcommand)]
pub enum CaCommand {
    /// Create the certificate authority: ca.pem and ca-key.pem.
    Init {
        /// Directory to write the files to.
        #[arg(long, value_name = "DIR", default_value = ".")]
        dir: PathBuf,
    },
    /// Issue a certificate and key for a node.
    Issue {
        /// Name of the node, as in node.name of its configuration.
        #[arg(value_parser = peer_name)]
        name: links::PeerName,
        /// Directory with the certificate authority's files.
        #[arg(long, value_name = "DIR", default_value = ".")]
        ca: PathBuf,
        /// Directory to write the files to.
        #[arg(long, value_name = "DIR", default_value = ".")]
        out: PathBuf,
        /// Days until the certificate expires, 1 to 3650.
        #[arg(long, value_name = "N", default_value_t = 825, value_parser = clap::value_parser!(i64).range(1..=3650))]
        days: i64,
    },
}

/// Runs a node until a signal ends it. SIGHUP makes it reload certificates and keys.
pub async fn node(path: Option<&Path>, ticket: Option<&raft_store::Ticket>) -> Result<(), Failure> {
    let mut config = Config::load(path)?;
    telemetry::log(&config.log)?;
    open_files::leave_room(&mut config.http);
    if let Some(ticket) = ticket {
        join::join(&config, ticket).await?;
    }
    let handle = telemetry::metrics()?;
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

pub fn config(command: &ConfigCommand, json: bool) -> Result<(), Failure> {
    let text = match command {
        ConfigCommand::Print { config } => {
            let config = Config::load(config.as_deref())?.masked();
            if json {
                return table::pretty(&config);
            }
            toml::to_string(&config).map_err(std::io::Error::other)?
        }
        ConfigCommand::Reference => reference(),
    };
    std::io::stdout().write_all(text.as_bytes())?;
    Ok(())
}

fn peer_name(text: &str) -> Result<links::PeerName, links::InvalidPeerName> {
    text.parse()
}

/// Creates a CA or a certificate, and prints the paths of its files.
pub fn ca(command: &CaCommand, json: bool) -> Result<(), Failure> {
    let (cert, key) = match command {
        CaCommand::Init { dir } => {
            links::ca::init(dir)?;
            (dir.join("ca.pem"), dir.join("ca-key.pem"))
        }
        CaCommand::Issue { name, ca, out, days } => {
            let files = links::ca::issue(ca, out, name, *days)?;
            (files.cert, files.key)
        }
    };
    if json {
        return table::pretty(&serde_json::json!({ "cert": cert, "key": key }));
    }
    writeln!(std::io::stdout(), "{}\n{}", cert.display(), key.display())?;
    Ok(())
}
