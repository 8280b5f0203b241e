//! Sets up the process's logging: the output format and the level filter.

use std::io::IsTerminal as _;

use tracing_subscriber::EnvFilter;

use crate::config;
use crate::log_queue::{self, QueueWriter, REPORT_TARGET};
use crate::telemetry::Error;

/// The tracing target of access log lines.
pub(crate) const ACCESS_TARGET: &str = "access";

/// Default levels for noisy libraries; `log.level` can override them. At info level, openraft logs every
/// election step with a state dump, and ractor logs actors only by number. openraft also warns several times
/// a second about an unreachable member, which raft-store already logs once.
const LIBRARY_DEFAULTS: &str = "openraft=warn,openraft::core::heartbeat=error,openraft::replication=error,\
                                openraft::core::raft_core=error,openraft::engine::handler=error,ractor=warn";

/// Levels that `log.level` cannot override, because `ractor_cluster` logs whole payloads at debug level.
const LIBRARY_LIMITS: &str = "ractor_cluster=warn";

/// Starts logging to stderr.
pub fn start(log: &config::Log) -> Result<(), Error> {
    log_queue::start().map_err(|source| Error::LogThread { source })?;

    let has_colours =
        std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter(&log.level)?)
        .with_writer(QueueWriter::default())
        // They would be reported with `eprintln!`, which waits for the reader and panics on a full disk.
        .log_internal_errors(false)
        .with_ansi(has_colours);
    let started = match log.format {
        config::LogFormat::Text => builder.try_init(),
        config::LogFormat::Json => builder.json().try_init(),
    };
    started.map_err(|source| Error::AlreadySetUp { source })
}

/// Builds the log filter. The order matters: of two directives for the same target, the later one wins.
fn filter(level: &str) -> Result<EnvFilter, Error> {
    // Always enable the access log's target, so that `log.access` works at any default level.
    // No level hides that lines are missing.
    let directives =
        format!("{LIBRARY_DEFAULTS},{ACCESS_TARGET}=info,{level},{LIBRARY_LIMITS},{REPORT_TARGET}=warn");
    EnvFilter::try_new(directives).map_err(|source| Error::InvalidLevel { level: level.to_owned(), source })
}
