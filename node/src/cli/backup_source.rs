//! Finds the backup to restore: a file, or the newest scheduled one in a folder or a bucket.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use domain::{BackupFile, BackupFolder};
use raft_store::backup::{self, BackupError};
use tokio_util::io::StreamReader;

use super::{Failure, NodeFailure, output};
use crate::backups::{BackupBucket, is_backup_name, list_folder};
use api::{Code, Problem};
pub use client::host::BucketOptions;

/// A backup that is to be restored. The checks of the data directory fail as a command does.
pub struct Backup(backup::Backup);

impl Backup {
    pub fn check_empty(data: &Path) -> Result<(), Failure> {
        Ok(backup::Backup::check_empty(data).map_err(NodeFailure::from)?)
    }

    pub fn claim(data: &Path) -> Result<domain::NodeId, Failure> {
        Ok(backup::Backup::claim(data).map_err(NodeFailure::from)?)
    }
}

impl std::ops::Deref for Backup {
    type Target = backup::Backup;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

/// What somebody has named as the place of backups.
pub enum Source {
    File(PathBuf),
    Folder(PathBuf),
    Bucket {
        bucket: BackupBucket,
        /// `None` for the newest backup.
        name: Option<String>,
    },
}

impl Source {
    pub fn parse(given: &Path, options: &BTreeMap<String, String>) -> Result<Self, Failure> {
        let Some(url) = given.to_str().filter(|text| text.contains("://")) else {
            return Ok(if given.is_dir() { Self::Folder(given.into()) } else { Self::File(given.into()) });
        };
        let named = url.rsplit_once('/').filter(|(_, name)| is_backup_name(name));
        let (url, name) = named.map_or((url, None), |(folder, name)| (folder, Some(name)));
        let bucket =
            BackupBucket::connect(url, options).map_err(|why| Problem::invalid("the bucket", why))?;
        Ok(Self::Bucket { bucket, name: name.map(str::to_owned) })
    }

    pub fn bucket_url(&self) -> Option<&str> {
        if let Self::Bucket { bucket, .. } = self { Some(bucket.url()) } else { None }
    }

    pub async fn list(&self) -> Result<BackupFolder, Failure> {
        let (path, files) = match self {
            Self::File(path) | Self::Folder(path) => (path.display().to_string(), list_folder(path, None)),
            Self::Bucket { bucket, .. } => (bucket.url().to_owned(), bucket.list(None).await),
        };
        let files = files.map_err(|source| Failure::ReadInput { path: path.clone().into(), source })?;
        Ok(BackupFolder { path, files, failure: None })
    }

    /// Returns the backup, with its path or URL. Verifies the whole file.
    pub async fn open(&self) -> Result<(Backup, PathBuf), Failure> {
        let path = match self {
            Self::File(path) => path.clone(),
            Self::Bucket { bucket, name: Some(name) } => Path::new(bucket.url()).join(name),
            Self::Folder(_) | Self::Bucket { name: None, .. } => return self.open_newest().await,
        };
        Ok((self.open_path(&path).await?, path))
    }

    async fn open_newest(&self) -> Result<(Backup, PathBuf), Failure> {
        let folder = self.list().await?;
        let path = Path::new(&folder.path).join(&choose_newest(&folder)?.name);
        output::notice(&format!("the newest backup is {}", path.display()));
        let backup = self.open_path(&path).await.inspect_err(|_| {
            output::notice(&format!("to list the others: troupe cluster backups {}", folder.path));
        })?;
        Ok((backup, path))
    }

    async fn open_path(&self, path: &Path) -> Result<Backup, Failure> {
        let opened = match self {
            Self::File(_) | Self::Folder(_) => backup::Backup::open(path),
            Self::Bucket { bucket, .. } => {
                let name = path.file_name().unwrap_or_default().to_string_lossy();
                // The backup keeps the file open, so it stays readable after its name is gone.
                download(bucket, &name)
                    .await
                    .map_err(BackupError::Read)
                    .and_then(|file| backup::Backup::open(&file))
            }
        };
        opened
            .map(Backup)
            .map_err(|source| NodeFailure::RestoreBackup { path: path.to_owned(), source }.into())
    }
}

async fn download(bucket: &BackupBucket, name: &str) -> io::Result<tempfile::TempPath> {
    let (file, path) = tempfile::NamedTempFile::new()?.into_parts();
    let mut bytes = StreamReader::new(bucket.read(name).await?);
    tokio::io::copy_buf(&mut bytes, &mut tokio::fs::File::from_std(file)).await?;
    Ok(path)
}

/// Refuses to choose between clusters. Only their clocks could say which is newer, and the newer may be a drill.
fn choose_newest(folder: &BackupFolder) -> Result<&BackupFile, Problem> {
    let intact = folder.files.iter().filter(|file| !file.is_damaged);
    let newest = BTreeMap::from_iter(intact.map(|file| (file.cluster, file)));
    match Vec::from_iter(newest.into_values())[..] {
        [] => Err(Problem::new(Code::NotFound, format!("found no scheduled backup in {}", folder.path))),
        [only] => Ok(only),
        ref several => {
            let lines =
                String::from_iter(several.iter().map(|file| format!("\n{}/{}", folder.path, file.name)));
            let why = format!(
                "found the backups of several clusters; name one, such as the newest of each:{lines}"
            );
            Err(Problem::new(Code::Invalid, why))
        }
    }
}
