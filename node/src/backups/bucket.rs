//! The scheduled backups in an object store, in the folder that `backup.bucket` names.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use domain::{BackupFailure, BackupFile, ClusterId};
use futures::{StreamExt as _, TryStreamExt as _};
use raft_store::backup::{BackupError, Contents};
use replication::buckets::{Bucket, InvalidBucket};
use storage::blobs::ByteStream;
use tokio_util::io::{ReaderStream, StreamReader, SyncIoBridge};
use traced::spawn_blocking;

use super::folder::storage_failure;
use super::{names, rotation};

const CHUNK_BYTES: usize = 256 * 1024;

#[derive(Clone)]
pub struct BackupBucket {
    pub bucket: Bucket,
    pub url: String,
}

impl BackupBucket {
    /// Sends no request.
    pub(crate) fn connect(url: &str, options: &BTreeMap<String, String>) -> Result<Self, InvalidBucket> {
        Ok(Self { bucket: Bucket::connect(url, options)?, url: url.trim_end_matches('/').to_owned() })
    }

    pub(crate) fn url(&self) -> &str {
        &self.url
    }

    /// Lists the backups of all clusters, oldest first.
    pub async fn list(&self, own: Option<ClusterId>) -> io::Result<Vec<BackupFile>> {
        let mut objects = self.bucket.list("");
        let mut files = Vec::new();
        while let Some(object) = objects.try_next().await? {
            files.extend(names::parse(&object.name, object.size));
        }
        names::sort(&mut files, own);
        Ok(files)
    }

    pub(crate) async fn read(&self, name: &str) -> io::Result<ByteStream> {
        let object = self.bucket.head(name).await?;
        if object.size == 0 {
            return Ok(futures::stream::empty().boxed());
        }
        self.bucket.get_range(&object.name, 0..object.size).await
    }

    /// Lists only one cluster's backups. Those of other clusters are never deleted: a cluster that was restored
    /// for a drill must not rotate the backups of the real one away.
    pub(super) async fn list_own(&self, own: ClusterId) -> io::Result<Vec<BackupFile>> {
        let mut files = self.list(Some(own)).await?;
        files.retain(|file| file.cluster == own);
        Ok(files)
    }

    /// Uploads a backup from `folder` unless the bucket has a later one, reads it back, and only then rotates.
    pub async fn add(&self, folder: &Path, file: &BackupFile, keep: usize) -> Result<(), BackupFailure> {
        let stored = self.list_own(file.cluster).await.map_err(storage_failure)?;
        if stored.last().is_some_and(|last| last.index > file.index) {
            return Ok(());
        }
        if !stored.contains(file) {
            self.upload(folder, file).await.map_err(storage_failure)?;
        }
        self.verify(&file.name).await?;
        let stored = self.list_own(file.cluster).await.map_err(storage_failure)?;
        for old in rotation::surplus(&stored, keep, u64::MAX) {
            self.bucket.delete(&old.name).await.map_err(storage_failure)?;
        }
        Ok(())
    }

    async fn upload(&self, folder: &Path, file: &BackupFile) -> io::Result<()> {
        let local = tokio::fs::File::open(folder.join(&file.name)).await?;
        let bytes = ReaderStream::with_capacity(local, CHUNK_BYTES).boxed();
        self.bucket.put_stream(&file.name, file.size, bytes).await
    }

    /// Deletes a damaged upload, so that no restore chooses it.
    async fn verify(&self, name: &str) -> Result<(), BackupFailure> {
        let bytes = SyncIoBridge::new(StreamReader::new(self.read(name).await.map_err(storage_failure)?));
        match spawn_blocking(move || Contents::read(bytes)).await.map_err(storage_failure)? {
            Ok(_) => Ok(()),
            Err(BackupError::Read(error)) => Err(storage_failure(error)),
            Err(error) => {
                self.bucket.delete(name).await.map_err(storage_failure)?;
                Err(BackupFailure::Verification(error.to_string()))
            }
        }
    }
}
