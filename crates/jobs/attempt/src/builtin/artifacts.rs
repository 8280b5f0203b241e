//! Stores an attempt's artifacts, adds them to the cluster's index, and lists the artifacts of its run.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use domain::{Artifact, ArtifactEntry, AttemptId, Fence, Pack, Refusal};
use replication::IndexError;
use state_machine::PutArtifact;
use storage::artifacts::catalog::{self, ListedArtifact};
use storage::artifacts::{Error, ProgressCallback, Selection, record_uploads};
use tokio_util::sync::CancellationToken;
use traced::spawn_blocking;

use super::error::UploadError;
use crate::machine::step::StepContext;
use crate::node::services::NodeServices;

#[derive(Clone)]
pub(crate) struct Upload {
    pub node: Arc<NodeServices>,
    pub attempt: AttemptId,
    pub fence: Fence,
    pub name: String,
    /// See [`PutArtifact::upload`].
    pub number: u64,
    pub overwrite: bool,
    pub retention_days: Option<u32>,
    /// Loose files (files without an index entry) that the attempt has uploaded so far.
    pub earlier_files: Vec<Artifact>,
}

impl Upload {
    /// Returns this upload's index entry. After a node restart, the entry may exist before the upload begins.
    pub fn indexed_entry(&self) -> Option<ArtifactEntry> {
        self.entry().filter(|entry| entry.upload == self.number)
    }

    fn entry(&self) -> Option<ArtifactEntry> {
        self.node.replica.view().artifacts().get(&(self.attempt, self.name.as_str().into())).copied()
    }

    /// Selects files and stores them on this node. Returns the warnings and the stored pack, which is
    /// `None` if no file was selected.
    pub async fn store(
        &self,
        select: impl FnOnce() -> Result<Selection, Error> + Send + 'static,
    ) -> Result<(Vec<String>, Option<Pack>), UploadError> {
        let upload = self.clone();
        let cancel = CancellationToken::new();
        let _stop_with_the_step = cancel.clone().drop_guard();
        let stored = spawn_blocking(move || {
            let selection = select()?;
            if selection.is_empty() {
                return Ok((selection.warnings, None));
            }
            upload.check_name()?;
            let pack = selection.pack(&upload.node.blobs, upload.quota_watcher(cancel))?;
            Ok((selection.warnings, Some(pack)))
        });
        stored.await?
    }

    /// Stores the selected files as loose files, which need no index entry.
    pub async fn store_loose(
        self,
        select: impl FnOnce() -> Result<Selection, Error> + Send + 'static,
    ) -> Result<Vec<Artifact>, UploadError> {
        Ok(spawn_blocking(move || self.write_loose_files(&select()?)).await??)
    }

    fn write_loose_files(&self, selection: &Selection) -> Result<Vec<Artifact>, Error> {
        let files = selection.store_loose(&self.name, &self.earlier_files, &self.node.blobs)?;
        record_uploads(&self.node.attempt_directory(self.attempt), &files)?;
        Ok(files)
    }

    /// Fails if the artifact's name is taken. Checking early avoids packing the files for nothing.
    fn check_name(&self) -> Result<(), UploadError> {
        let state = self.node.replica.view();
        let mut all = catalog::run_artifacts(
            &state,
            self.attempt.job.run,
            ListedArtifact::loose(self.attempt, &self.earlier_files),
        );
        let is_other = |one: &ListedArtifact| {
            (one.attempt, one.entry.map(|entry| entry.upload)) != (self.attempt, Some(self.number))
        };
        let Some(other) = all.remove(&self.name).filter(|one| !self.overwrite && is_other(one)) else {
            return Ok(());
        };
        let job = state.jobs().get(&other.attempt.job).map_or("", |job| &job.name);
        Err(UploadError::NameTaken { name: other.name, owner: format!("job {job}") })
    }

    /// Returns a callback that aborts the upload once it exceeds the repository's quota or `cancel` fires.
    fn quota_watcher(&self, cancel: CancellationToken) -> ProgressCallback {
        let freed = self.entry().map_or(0, |entry| entry.pack.stored_bytes());
        let used = self.node.replica.view().artifact_quota_used(self.attempt).saturating_sub(freed);
        let quota = self.node.artifacts_quota().unwrap_or(u64::MAX);
        Box::new(move |stored| {
            if used.saturating_add(stored) > quota {
                let why = format!(
                    "it needs at least {stored} bytes, and the repository uses {used} of its {quota} (artifacts.repository_mib)"
                );
                return Err(io::Error::new(io::ErrorKind::QuotaExceeded, why));
            }
            if cancel.is_cancelled() { Err(io::Error::other("the step has ended")) } else { Ok(()) }
        })
    }

    pub async fn add_to_index(&self, pack: Pack) -> Result<(), UploadError> {
        let artifact = PutArtifact {
            attempt: self.attempt,
            fence: self.fence,
            node: self.node.options.node,
            name: self.name.as_str().into(),
            upload: self.number,
            pack: Box::new(pack),
            overwrite: self.overwrite,
            retention_days: self.retention_days,
            quota: self.node.artifacts_quota(),
        };
        match self.node.storage.add_artifact(artifact).await {
            Ok(()) => Ok(()),
            Err(IndexError::Refused(Refusal::NameTaken { name, owner, .. })) => {
                Err(UploadError::NameTaken { name, owner })
            }
            Err(error) => Err(UploadError::Index(error)),
        }
    }
}

/// Returns the artifacts that a step can download, by name.
pub(super) fn list_downloadable(ctx: &StepContext) -> BTreeMap<String, ListedArtifact> {
    catalog::run_artifacts(
        &ctx.node.replica.view(),
        ctx.attempt.job.run,
        ListedArtifact::loose(ctx.attempt, &ctx.uploaded),
    )
}
