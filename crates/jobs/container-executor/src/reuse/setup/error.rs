//! Why a job gets no snapshot, and why none can be built.

use std::io;

use replication::IndexError;
use workflow::setup::NoSetup;

use super::resolutions::{Outdated, RecordError};
use attempt::inputs::listing::ListingError;
use shortcuts::setup::error::{Difference, Obstacle};
use shortcuts::{ChangedFiles, MissingRight};

/// Why this node cannot read or write a snapshot's files.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SnapshotError {
    #[error("this node runs jobs as plain processes")]
    PlainProcesses,
    #[error("its files are gone")]
    FilesGone,
    #[error(transparent)]
    Engine(#[from] containers::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Why a job runs its set-up itself.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NoSnapshot {
    #[error(transparent)]
    NoSetup(#[from] NoSetup),
    #[error("cannot use the snapshot: {0}")]
    Rights(#[from] MissingRight),
    #[error("a snapshot cannot hold the container's volumes or tmpfs")]
    Volumes,
    #[error("the job's id is too long")]
    IdTooLong,
    #[error(transparent)]
    Outdated(#[from] Outdated),
    #[error("there is no snapshot yet")]
    NotBuilt,
    #[error("the snapshot was built by another release of Troupe")]
    OtherRelease,
    #[error("the snapshot has expired")]
    Expired,
    #[error(transparent)]
    Different(#[from] Difference),
    #[error("{difference}")]
    DifferentFiles { difference: Difference, files: ChangedFiles },
    #[error("fetching the snapshot took too long")]
    TimedOut,
    #[error("cannot use the snapshot: {0}")]
    Unusable(SnapshotError),
    #[error(transparent)]
    Listing(#[from] ListingError),
    #[error(transparent)]
    Node(#[from] SnapshotError),
}

/// Completes the sentence "no snapshot: ...".
#[derive(Debug, thiserror::Error)]
pub(crate) enum BuildError {
    #[error(transparent)]
    Obstacle(#[from] Obstacle),
    #[error(transparent)]
    Resolutions(#[from] RecordError),
    #[error("its repository is gone")]
    RepositoryGone,
    #[error("its run is gone")]
    RunGone,
    #[error("its log is damaged")]
    LogDamaged,
    #[error("its image has a volume at {0}, which a snapshot cannot hold")]
    Volume(String),
    #[error("its image was replaced meanwhile")]
    ImageReplaced,
    /// Holds the step's index.
    #[error("the cache of step {} has changed meanwhile", .0 + 1)]
    CacheChanged(u16),
    /// Holds the step's index.
    #[error("the base branch has no cache for step {} yet", .0 + 1)]
    CacheMissing(u16),
    #[error(transparent)]
    Listing(#[from] ListingError),
    #[error(transparent)]
    Index(#[from] IndexError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Node(#[from] SnapshotError),
}
