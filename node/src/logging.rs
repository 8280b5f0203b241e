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
                                openraft::engine::handler=error,ractor=warn";

/// Levels that `log.level` cannot override, because `ractor_cluster` logs whole payloads at debug level.
const LIBRARY_LIMITS: &str = "ractor_cluster=warn";

/// Maps log targets of earlier releases to their current names, so that existing `log.level` values keep working.
const MOVED_TARGETS: [(&str, &str); 37] = [
    ("actors", "expansion"),
    ("actors::app", "attempt::local_peer"),
    ("actors::attempt", "attempt"),
    ("actors::queue::missed_webhooks", "actors::forges::missed_webhooks"),
    ("actors::queue::notifier", "actors::forges::outbox::notifications"),
    ("actors::queue::outbox", "actors::forges::outbox"),
    ("actors::queue::pools", "actors::upkeep::pools"),
    ("actors::queue::resealing", "actors::upkeep::resealing"),
    ("actors::queue::retention", "actors::upkeep::retention"),
    ("actors::queue::supervisor", "actors::leader::supervisor"),
    ("actors::runner::expander", "expansion::delivery"),
    ("actors::runner::report", "attempt::report"),
    ("actors::secrets", "job_context::job_secrets"),
    ("addresses", "egress"),
    ("attempt::builtin::cache", "attempt::job_files::cache_lookup"),
    ("attempt::container_executor::start", "attempt::container_executor::adopt"),
    ("attempt::disk::mirrors", "attempt::node::mirrors"),
    ("attempt::node::toolkit", "attempt::running::job_server"),
    ("attempt::running::attempt", "attempt::attempt_state"),
    ("attempt::running::network_watch", "attempt::attempt_state::network_watch"),
    ("attempt::running::permit", "attempt::attempt_state::permit"),
    ("buckets", "replication::buckets"),
    ("connections", "forge_api"),
    ("connections::sign_in", "sign_in"),
    ("copies", "replication"),
    ("links", "transport"),
    ("node::api", "api"),
    ("node::backup", "api::archive"),
    ("node::health", "api::health"),
    ("node::web", "web"),
    ("pages", "web::html"),
    ("runtimes", "attempt::nodejs"),
    ("sources", "git"),
    ("teams", "forge_sync"),
    ("toolkit", "job_services"),
    ("trees", "safe_fs"),
    ("vault", "secrets"),
];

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
    started.map_err(|source| Error::AlreadySetUp { source })?;
    for (target, moved_to) in moved_submodules(&log.level) {
        tracing::warn!(
            "log.level names {target}, whose code is now in {moved_to} and may have another name there"
        );
    }
    Ok(())
}

/// Finds the targets in `level` that are submodules of a renamed module, each with that module's current
/// name. Such a target may match nothing, because the submodule may have been renamed too.
pub fn moved_submodules(level: &str) -> Vec<(&str, &'static str)> {
    let targets = level.split(',').filter_map(|directive| directive.trim().split(['[', '=']).next());
    let moved_to = |target| {
        // Skip the first entry, `actors`, because most of that crate has not moved.
        let mut rows = MOVED_TARGETS[1..].iter();
        rows.find(|(old, _)| path_below(target, old).is_some_and(|rest| !rest.is_empty()))
            .map(|(_, new)| *new)
    };
    targets.filter_map(|target| Some((target, moved_to(target)?))).collect()
}

/// Builds the log filter. The order matters: of two directives for the same target, the later one wins.
pub fn filter(level: &str) -> Result<EnvFilter, Error> {
    let moved = directives_for_moved_targets(level).join(",");
    // Always enable the access log's target, so that `log.access` works at any default level.
    // No level hides that lines are missing.
    let directives = format!(
        "{LIBRARY_DEFAULTS},{ACCESS_TARGET}=info,{moved},{level},{LIBRARY_LIMITS},{REPORT_TARGET}=warn"
    );
    EnvFilter::try_new(directives).map_err(|source| Error::InvalidLevel { level: level.to_owned(), source })
}

/// For each directive in `level` that covers a renamed target, returns a copy with the target's current name.
pub fn directives_for_moved_targets(level: &str) -> Vec<String> {
    let split = |directive: &str| directive.find(['[', '=']).unwrap_or(directive.len());
    let mut directives: Vec<_> = level.split(',').map(str::trim).map(|it| it.split_at(split(it))).collect();
    // Put specific targets last, so that `actors::attempt` overrides `actors` when both map to `attempt`.
    directives.sort_by_key(|(target, _)| target.len());
    let mut repeated = Vec::new();
    for (target, rest) in directives {
        for (old, new) in MOVED_TARGETS {
            if let Some(submodule) = path_below(target, old) {
                repeated.push(format!("{new}{submodule}{rest}"));
            } else if path_below(old, target).is_some() && path_below(new, target).is_none() {
                // A target that still covers the module needs no copy, which would override narrower ones.
                repeated.push(format!("{new}{rest}"));
            }
        }
    }
    repeated
}

/// Strips `parent` from a module path: `a::b` and `a` give `::b`. Returns `None` if `module` is not in
/// `parent`.
fn path_below<'a>(module: &'a str, parent: &str) -> Option<&'a str> {
    module.strip_prefix(parent).filter(|rest| rest.is_empty() || rest.starts_with("::"))
}
