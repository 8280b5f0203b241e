//! Downloads artifact files and verifies their sizes and digests.
//!
//! Never writes outside the download folder, whatever paths the server sends. Each file is written under a
//! temporary name and renamed once it is complete.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use artifact_formats::StreamSplitter;
use artifact_formats::zip::read_zip_entry_header;
use common::error::with_context;
use domain::AttemptId;
use futures::{StreamExt, TryStreamExt};
use reqwest::Response;
use sha2::{Digest, Sha256};
use tempfile::NamedTempFile;

use crate::api_client::ApiRequest;
use crate::{Client, Failure, paths, system};
use api_model::Problem;
use api_model::dto::ArtifactView;
use api_model::operations::artifacts::{ReadArtifact, ReadArtifactZip};

pub struct DownloadRequest {
    pub attempt: AttemptId,
    /// Pairs of a path within the download folder and the file to save there.
    pub files: Vec<(String, ArtifactView)>,
    /// True if `files` lists complete artifacts in the API's order. Each artifact can then be fetched as one
    /// zip instead of file by file.
    pub are_whole_artifacts: bool,
}

/// Downloads files into `dir`, creating it if needed, and calls `on_saved` after each file. Overwrites
/// existing files only with `force`. Fails without saving a file whose size or digest differs from the API's
/// listing.
pub async fn download_files(
    client: &Client,
    dir: &Path,
    force: bool,
    DownloadRequest { attempt, files, are_whole_artifacts }: DownloadRequest,
    mut on_saved: impl FnMut(&ArtifactView, &Path) -> Result<(), Failure>,
) -> Result<(), Failure> {
    std::fs::create_dir_all(dir).map_err(|source| Failure::WriteFolder { path: dir.to_owned(), source })?;
    let folder = DownloadFolder { path: dir, force };
    // Check all paths before the first download.
    files.iter().try_for_each(|(path, _)| folder.safe_path(path).map(drop))?;
    for files in files.chunk_by(|a, b| a.1.name == b.1.name) {
        let mut zip = None;
        // Loose files have no modes, and are fetched one by one.
        if are_whole_artifacts && files[0].1.mode.is_some() {
            let response = request_zip(client, attempt, &files[0].1.name).await?;
            zip = Some(StreamSplitter::new(response.bytes_stream().map_err(io::Error::other).boxed()));
        }
        for (path, listed) in files {
            let mut file = PartialFile {
                listed,
                file: create_temporary(dir, listed.mode)?,
                digest: Sha256::new(),
                size: 0,
            };
            match &mut zip {
                Some(zip) => file.extract_from(client, zip).await?,
                None => file.fetch(client, attempt).await?,
            }
            on_saved(listed, &folder.store(file.into_verified()?, path)?)?;
        }
    }
    Ok(())
}

/// Downloads an artifact as a zip file and returns the file's size in bytes.
pub async fn save_zip(
    client: &Client,
    attempt: AttemptId,
    name: &str,
    to: &Path,
    force: bool,
) -> Result<u64, Failure> {
    if to == Path::new("-") || to.metadata().is_ok_and(|found| !found.is_file()) {
        return Err(Problem::invalid("--zip", format!("expected the name of a file, found {to:?}")).into());
    }
    if !force && to.symlink_metadata().is_ok() {
        return Err(Failure::FileExists { path: to.to_owned() });
    }
    let mut file = create_temporary(to.parent().unwrap_or(to), None)?;
    let mut response = request_zip(client, attempt, name).await?;
    while let Some(bytes) = response.chunk().await.map_err(|error| client.broken_connection(error))? {
        file.write_all(&bytes)?;
    }
    let size = file.as_file().metadata()?.len();
    persist(file, to, force).map(|()| size)
}

async fn request_zip(client: &Client, attempt: AttemptId, name: &str) -> Result<Response, Failure> {
    let zip =
        ReadArtifactZip { job: attempt.job.to_string(), number: attempt.number, name: name_parameter(name) };
    client.send(&ApiRequest::new(&zip)).await
}

/// Converts an artifact name to a query parameter. The files of `x-troupe.artifacts` have an empty name and
/// are requested without the parameter.
fn name_parameter(name: &str) -> Option<String> {
    (!name.is_empty()).then(|| name.to_owned())
}

/// Creates a temporary file with the given mode, or 0o666 by default. The umask still applies.
fn create_temporary(dir: &Path, mode: Option<u32>) -> Result<NamedTempFile, Failure> {
    system::temporary_with_mode(mode.unwrap_or(0o666) & 0o777)
        .prefix(".troupe-")
        .tempfile_in(dir)
        .map_err(|source| Failure::WriteFolder { path: dir.to_owned(), source })
}

fn persist(file: NamedTempFile, destination: &Path, force: bool) -> Result<(), Failure> {
    match if force { file.persist(destination) } else { file.persist_noclobber(destination) } {
        Ok(_) => Ok(()),
        Err(error) if error.error.kind() == io::ErrorKind::AlreadyExists => {
            Err(Failure::FileExists { path: destination.to_owned() })
        }
        Err(error) => Err(error.error.into()),
    }
}

/// A temporary file that is being downloaded, with the size and digest of the bytes received so far.
struct PartialFile<'a> {
    listed: &'a ArtifactView,
    file: NamedTempFile,
    digest: Sha256,
    size: u64,
}

impl PartialFile<'_> {
    async fn fetch(&mut self, client: &Client, attempt: AttemptId) -> Result<(), Failure> {
        let file = ReadArtifact {
            job: attempt.job.to_string(),
            number: attempt.number,
            path: self.listed.path.clone(),
            name: name_parameter(&self.listed.name),
        };
        let mut response = client.send(&ApiRequest::new(&file)).await?;
        while let Some(bytes) = response.chunk().await.map_err(|error| client.broken_connection(error))? {
            self.write(&bytes)?;
        }
        Ok(())
    }

    async fn extract_from(&mut self, client: &Client, zip: &mut StreamSplitter) -> Result<(), Failure> {
        let broken = |error: io::Error| match error.downcast() {
            Ok(error) => client.broken_connection(error),
            Err(error) => client.bad_answer(with_context("cannot read the zip", error)),
        };
        let next =
            read_zip_entry_header(zip).await.map_err(broken)?.filter(|(path, _)| *path == self.listed.path);
        let (_, size) = next.ok_or_else(|| self.corruption_error("it is missing in the zip".to_owned()))?;
        while self.size < size {
            self.write(&zip.read_up_to(size - self.size).await.map_err(broken)?)?;
        }
        Ok(())
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.size += bytes.len() as u64;
        if self.size > self.listed.size {
            return Err(self.corruption_error(format!("it has more than {} bytes", self.listed.size)));
        }
        self.digest.update(bytes);
        Ok(self.file.write_all(bytes)?)
    }

    fn into_verified(mut self) -> Result<NamedTempFile, Failure> {
        if self.size != self.listed.size {
            return Err(
                self.corruption_error(format!("it has {} bytes instead of {}", self.size, self.listed.size))
            );
        }
        let found = hex::encode(self.digest.finalize_reset());
        if found != self.listed.sha256 {
            return Err(
                self.corruption_error(format!("its SHA-256 is {found} instead of {}", self.listed.sha256))
            );
        }
        Ok(self.file)
    }

    fn corruption_error(&self, what: String) -> Failure {
        Failure::CorruptArtifact { path: self.listed.path.clone(), what }
    }
}

pub struct DownloadFolder<'a> {
    pub path: &'a Path,
    pub force: bool,
}

impl DownloadFolder<'_> {
    /// Returns the destination of an artifact file. Fails if the path would leave the download folder, pass
    /// through a symbolic link, or overwrite a file without `force`.
    pub fn safe_path(&self, artifact: &str) -> Result<PathBuf, Failure> {
        let refuse = |why| Failure::UnsafePath { path: artifact.to_owned(), why };
        let parts: Vec<&str> = artifact.split('/').collect();
        if parts.iter().any(|part| part.is_empty() || matches!(*part, "." | "..") || part.contains('\0')) {
            return Err(refuse("it is not a plain relative path"));
        }
        if cfg!(windows) && !parts.iter().all(|part| paths::is_plain_on_windows(part)) {
            return Err(refuse("Windows does not allow this name; download the artifact with --zip"));
        }
        let mut destination = self.path.to_owned();
        for (at, part) in parts.iter().enumerate() {
            destination.push(part);
            let last = at + 1 == parts.len();
            match std::fs::symlink_metadata(&destination) {
                Ok(found) if !last && !found.is_dir() => {
                    return Err(refuse("a part of it exists and is not a folder"));
                }
                Ok(found) if last && found.is_dir() => return Err(refuse("a folder of that name exists")),
                Ok(_) if last && !self.force => return Err(Failure::FileExists { path: destination }),
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(destination)
    }

    /// Moves a fully downloaded file to its destination and returns the destination path.
    pub fn store(&self, file: NamedTempFile, artifact: &str) -> Result<PathBuf, Failure> {
        // Check the path again: saving an earlier file may have created a conflicting file or folder.
        let destination = self.safe_path(artifact)?;
        if let Some(parent) = destination.parent() {
            std::fs::create_dir_all(parent)
                .map_err(|source| Failure::WriteFolder { path: parent.to_owned(), source })?;
        }
        persist(file, &destination, self.force).map(|()| destination)
    }
}
