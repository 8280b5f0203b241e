//! Restores a backup into an unused data directory, which becomes the first node of a new cluster.
//!
//! The steps are [`Backup::open`], [`Backup::claim`] and [`Backup::restore`].

use std::fs::File;
use std::io::{BufReader, Read};
use std::path::Path;
use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{ClusterId, NodeId, Release};
use openraft::LogId;
use state_machine::RestoreOptions;

use super::file::PartFile;
use super::{BackupError, Contents, Part, STATE, file};
use crate::disk::atomic_file::Cursor;
use crate::disk::{DiskFile, LocalDisk, SharedDisk};
use crate::recovery::{self, RecoverError};
use crate::snapshot::{self, Content, SnapshotError};
use crate::types::NodeAddress;
use crate::{LogSizes, LogStore, StateMachine, identity, markers};

/// If any of these files exists in a data directory, the directory belongs to a member or a joining node.
pub const NODE_FILES: [&str; 7] = ["node-id", "member", "begins", "joined", "join", "log", "state"];

/// An open backup file whose checksum has been verified.
pub struct Backup {
    file: Arc<File>,
    contents: Contents,
    /// The decoded part that holds the state.
    snapshot: Content,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoreSummary {
    pub cluster: ClusterId,
    /// The number of jobs that were placed or running at backup time. They are requeued or marked as lost.
    pub interrupted: usize,
    /// The number of unsent commit statuses that the restore discarded.
    pub dropped: usize,
}

impl Backup {
    /// Opens a backup, verifies the whole file and loads its state into memory. Blocking.
    pub fn open(path: &Path) -> Result<Self, BackupError> {
        let file = Arc::new(File::open(path).map_err(BackupError::Read)?);
        let contents = Contents::read(BufReader::with_capacity(1024 * 1024, &*file))?;

        let part = contents
            .parts
            .iter()
            .find(|part| part.name == STATE)
            .ok_or_else(|| file::damaged("the state is missing"))?;
        let state_file: Arc<dyn DiskFile> =
            Arc::new(PartFile { backup: Arc::clone(&file), part: part.clone() });

        let unreadable =
            |why: &str| BackupError::State { why: why.to_owned(), version: contents.about.version.clone() };
        let snapshot = snapshot::read(&state_file, path).map_err(|error| match error {
            SnapshotError::Io { source, .. } => BackupError::Read(source),
            SnapshotError::Damaged { why, .. } => unreadable(&why),
            SnapshotError::NewerFormat { .. } => unreadable("a later release wrote it"),
        })?;

        let agreed = snapshot.state.release;
        if agreed > Release::current() {
            return Err(unreadable(&format!("its cluster uses release {agreed}")));
        }

        Ok(Self { file, contents, snapshot })
    }

    #[must_use]
    pub fn contents(&self) -> &Contents {
        &self.contents
    }

    /// Returns the cluster state at the time of the backup.
    #[must_use]
    pub fn state(&self) -> &ClusterState {
        &self.snapshot.state
    }

    /// Returns a reader for the content of one part.
    #[must_use]
    pub fn bytes(&self, part: &Part) -> impl Read + use<> {
        let part = PartFile { backup: Arc::clone(&self.file), part: part.clone() };
        Cursor::new(Arc::new(part))
    }

    /// Fails if the data directory already belongs to a node. Existing logs, artifacts and caches are
    /// allowed.
    pub fn check_empty(data_dir: &Path) -> Result<(), RecoverError> {
        match NODE_FILES.iter().find(|name| data_dir.join(name).exists()) {
            Some(found) => Err(RecoverError::NotEmpty { path: data_dir.to_owned(), found }),
            None => Ok(()),
        }
    }

    /// Creates a node id in an unused data directory. The node refuses to start until [`Backup::restore`] has
    /// finished. Blocking.
    ///
    /// # Errors
    /// Fails with [`RecoverError::NotEmpty`] if the directory already holds a node's data, and on I/O errors.
    pub fn claim(data_dir: &Path) -> Result<NodeId, RecoverError> {
        Self::check_empty(data_dir)?;

        let node = identity::load_or_create(&LocalDisk, data_dir)?;
        // A member without a log does not start, so an interrupted restore cannot come up as an empty node.
        markers::mark_as_member(&LocalDisk, data_dir)
            .map_err(recovery::failed(data_dir, "cannot write the mark"))?;
        Ok(node)
    }

    /// Creates a new cluster from the backup's state, with this node as its only member. Caches
    /// that have no copy left are dropped.
    pub async fn restore(
        &self,
        data_dir: &Path,
        node: NodeId,
        me: NodeAddress,
        options: &RestoreOptions,
    ) -> Result<RestoreSummary, RecoverError> {
        let cluster = recovery::new_cluster_id(options.at);
        let Content { meta, state: before } = &self.snapshot;
        let old_members = recovery::member_names(&recovery::members(&meta.last_membership));

        // Continue from the backup's log index, because the state orders attempts and removals by the index
        // of their entries. Raft terms restart at 0.
        let last = LogId::new_term_index(0, self.contents.about.index + 1);
        let mut state = before.clone();
        state_machine::prepare_restore(&mut state, self.contents.about.index, node, options);
        state_machine::recover(&mut state, last.index, options.at, cluster, node, &old_members);

        let disk: SharedDisk = Arc::new(LocalDisk);
        let log = LogStore::open(Arc::clone(&disk), &data_dir.join("log"), LogSizes::default())
            .map_err(recovery::failed(data_dir, "cannot make the log"))?;
        let machine = StateMachine::open(disk, &data_dir.join("state"))
            .map_err(recovery::failed(data_dir, "cannot make the state"))?;
        recovery::become_sole_member(data_dir, log, machine, last, node, me, &state).await?;

        Ok(RestoreSummary { cluster, interrupted: before.held.len(), dropped: before.outbox.len() })
    }
}
