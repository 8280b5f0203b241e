//! Errors from starting or cleaning up the temporary node of a local run.

use std::path::PathBuf;

use common::error::Cause;
use domain::NodeId;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(
        "cannot use the Docker engine, which jobs need: {source}; start it or set DOCKER_HOST, and check that \
         `docker ps` works as this user"
    )]
    Engine { source: containers::Error },
    #[error(transparent)]
    Installation(containers::Error),
    #[error("cannot create a directory for this run in {}: {source} (see TMPDIR)", path.display())]
    Directory { path: PathBuf, source: std::io::Error },
    #[error(
        "timed out after {seconds} s waiting for the node in this process to be ready; is the disk of {} very busy?",
        path.display()
    )]
    NotReady { seconds: u64, path: PathBuf },
    #[error(
        "cannot remove all that this run created: {source}; what is left is {}, and what `docker ps -a`, \
         `docker network ls` and `docker volume ls` list, each with `--filter label=troupe.node={node}`",
        dir.display()
    )]
    CleanupFailed { node: NodeId, dir: PathBuf, source: Cause },
}
