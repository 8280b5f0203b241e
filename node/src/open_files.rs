//! Caps the number of HTTP connections to fit the process's open file limit.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::config;

/// File descriptors reserved for everything except HTTP connections: the Raft log, connections to other
/// nodes, git, and container output.
const RESERVED_FILES: u64 = 1024;

/// Raises the open file limit to the hard limit, and lowers `http.max_connections` if it still does not fit.
/// Otherwise unauthenticated clients could use up the file descriptors that the Raft log needs.
pub fn fit_connection_limit(http: &mut config::Http) {
    let limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum
        && let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })
    {
        tracing::warn!(%error, "cannot raise the limit of open files");
    }
    let allowed = getrlimit(Resource::Nofile).current;
    let room = max_connections(allowed);
    if room < http.max_connections {
        let (files, wanted) = (allowed.unwrap_or(u64::MAX), http.max_connections);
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
pub(crate) fn cluster_port_limits(http: &config::Http) -> transport::Limits {
    let (usual, left) = (
        transport::Limits::default(),
        max_connections(getrlimit(Resource::Nofile).current).saturating_sub(http.max_connections),
    );
    transport::Limits {
        worker_links: (left / 2).clamp(usual.worker_links, 10 * domain::limits::MAX_WORKERS),
        ..usual
    }
}

/// Returns how many HTTP connections an open file limit allows: the limit minus `RESERVED_FILES`, but at
/// least half the limit.
fn max_connections(files: Option<u64>) -> usize {
    let room = |files: u64| files.saturating_sub(RESERVED_FILES).max(files / 2);
    files.map_or(usize::MAX, |files| usize::try_from(room(files)).unwrap_or(usize::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_reserved_for_other_uses() {
        let room = [None, Some(1 << 20), Some(9216), Some(1024), Some(256)].map(max_connections);
        assert_eq!(room, [usize::MAX, (1 << 20) - 1024, 8192, 512, 128]);
    }
}
