//! Caps the number of HTTP connections to fit the process's open file limit.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::config::Config;

/// File descriptors reserved for everything except HTTP connections: the Raft log, connections to other
/// nodes, git, and container output.
const RESERVED_FILES: u64 = 1024;
/// A job can keep 320 connections to its node open, some of them with a file.
const FILES_PER_SLOT: u64 = 512;

/// Raises the open file limit to the hard limit, and lowers `http.max_connections` if it still does not fit.
/// Otherwise unauthenticated clients could use up the file descriptors that the Raft log needs.
pub fn fit_connection_limit(Config { http, node, .. }: &mut Config) {
    let limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum
        && let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })
    {
        tracing::warn!(%error, "cannot raise the limit of open files");
    }
    let allowed = getrlimit(Resource::Nofile).current;
    let room = max_connections(allowed, node.slots);
    if room < http.max_connections {
        let files = allowed.unwrap_or(u64::MAX);
        let wanted = http.max_connections;
        tracing::warn!(
            files,
            wanted,
            room,
            "the limit of open files is too low for http.max_connections, so fewer connections are accepted \
             (raise the hard limit, for example with LimitNOFILE of systemd)"
        );
        http.max_connections = room;
    }
}

/// Gives workers half of the files that HTTP leaves. Their logs and uploads need the other half.
pub(crate) fn cluster_port_limits(Config { http, node, .. }: &Config) -> transport::Limits {
    let usual = transport::Limits::default();
    let left =
        max_connections(getrlimit(Resource::Nofile).current, node.slots).saturating_sub(http.max_connections);
    transport::Limits {
        worker_links: (left / 2).clamp(usual.worker_links, 10 * domain::limits::MAX_WORKERS),
        ..usual
    }
}

pub(crate) fn reserved_files(slots: u16) -> u64 {
    RESERVED_FILES + FILES_PER_SLOT * u64::from(slots)
}

/// Returns how many HTTP connections an open file limit allows: what the node and its jobs leave, but at
/// least half the limit.
pub fn max_connections(files: Option<u64>, slots: u16) -> usize {
    let reserved = reserved_files(slots);
    let room = |files: u64| files.saturating_sub(reserved).max(files / 2);
    files.map_or(usize::MAX, |files| usize::try_from(room(files)).unwrap_or(usize::MAX))
}
