//! Downloads files of artifacts.
//!
//! Never writes outside the given folder, whatever the server says. A file gets its name only when it is
//! complete.

use std::fs::Permissions;
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use domain::AttemptId;
use futures::{StreamExt, TryStreamExt};
use reqwest::{Method, Response};
use sha2::{Digest, Sha256};
use storage::artifacts::{Cutter, next_in_zip};
use tempfile::NamedTempFile;

use crate::api::Problem;
use crate::api::dto::ArtifactView;
use crate::cli::client::escaped;
use crate::cli::{Client, Failure, target};

const ZIP: &str = "/artifacts.zip";

pub struct Wanted {
    pub attempt: AttemptId,
    /// Each with its path in the folder.
    pub files: Vec<(String, ArtifactView)>,
    /// Whether these are whole artifacts, in the order of the API. Then each takes one request.
    pub are_whole: bool,
}

/// Downloads files into a folder, which is created if needed. Calls `tell` for each. Overwrites existing files
/// only with `force`. Never writes a file whose size or digest differs from what was kept.
pub async fn bring(
    client: &Client,
    (dir, force): (&Path, bool),
    Wanted { attempt, files, are_whole }: Wanted,
    mut tell: impl FnMut(&ArtifactView, &Path) -> Result<(), Failure>,
) -> Result<(), Failure> {
    std::fs::create_dir_all(dir).map_err(|source| Failure::Folder { path: dir.to_owned(), source })?;
    let folder = Folder { path: dir, force };
    // Check all paths before the first download.
    files.iter().try_for_each(|(path, _)| folder.place(path).map(drop))?;
    for files in files.chunk_by(|a, b| a.1.name == b.1.name) {
        let mut zip = None;
        // Nodes of release 0.1 list no modes and serve no zips.
        if are_whole && files[0].1.mode.is_some() {
            let response = get(client, attempt, ZIP, &files[0].1.name).await?;
            zip = Some(Cutter::new(response.bytes_stream().map_err(io::Error::other).boxed()));
        }
        for (path, listed) in files {
            let mut file =
                Incoming { listed, file: temporary(dir, listed.mode)?, digest: Sha256::new(), size: 0 };
            match &mut zip {
                Some(zip) => file.take_from(client, zip).await?,
                None => file.fetch(client, attempt).await?,
            }
            tell(listed, &folder.put(file.verified()?, path)?)?;
        }
    }
    Ok(())
}

/// Returns the size of the zip.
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
        return Err(Failure::Exists { path: to.to_owned() });
    }
    let mut file = temporary(to.parent().unwrap_or(to), None)?;
    let mut response = get(client, attempt, ZIP, name).await?;
    while let Some(bytes) = response.chunk().await.map_err(|error| client.broken(&error))? {
        file.write_all(&bytes)?;
    }
    let size = file.as_file().metadata()?.len();
    persist(file, to, force).map(|()| size)
}

async fn get(client: &Client, attempt: AttemptId, rest: &str, name: &str) -> Result<Response, Failure> {
    let named = (!name.is_empty()).then_some([("name", name)]);
    client.send(Method::GET, &target::path(attempt, rest), |request| request.query(&named)).await
}

/// The umask applies, as for any file that a command creates.
fn temporary(dir: &Path, mode: Option<u32>) -> Result<NamedTempFile, Failure> {
    tempfile::Builder::new()
        .prefix(".troupe-")
        .permissions(Permissions::from_mode(mode.unwrap_or(0o666) & 0o777))
        .tempfile_in(dir)
        .map_err(|source| Failure::Folder { path: dir.to_owned(), source })
}

fn persist(file: NamedTempFile, place: &Path, force: bool) -> Result<(), Failure> {
    match if force { file.persist(place) } else { file.persist_noclobber(place) } {
        Ok(_) => Ok(()),
        Err(error) if error.error.kind() == io::ErrorKind::AlreadyExists => {
            Err(Failure::Exists { path: place.to_owned() })
        }
        Err(error) => Err(error.error.into()),
    }
}

/// A file that is being downloaded.
struct Incoming<'a> {
    listed: &'a ArtifactView,
    file: NamedTempFile,
    digest: Sha256,
    size: u64,
}

impl Incoming<'_> {
    async fn fetch(&mut self, client: &Client, attempt: AttemptId) -> Result<(), Failure> {
        let parts: Vec<_> = self.listed.path.split('/').map(escaped).collect();
        let path = format!("/artifacts/{}", parts.join("/"));
        let mut response = get(client, attempt, &path, &self.listed.name).await?;
        while let Some(bytes) = response.chunk().await.map_err(|error| client.broken(&error))? {
            self.write(&bytes)?;
        }
        Ok(())
    }

    async fn take_from(&mut self, client: &Client, zip: &mut Cutter) -> Result<(), Failure> {
        let broken = |error: io::Error| match error.downcast() {
            Ok(error) => client.broken(&error),
            Err(error) => client.bad(format!("cannot read the zip: {error}")),
        };
        let next = next_in_zip(zip).await.map_err(broken)?.filter(|(path, _)| *path == self.listed.path);
        let (_, size) = next.ok_or_else(|| self.corrupt("it is missing in the zip".to_owned()))?;
        while self.size < size {
            self.write(&zip.at_most(size - self.size).await.map_err(broken)?)?;
        }
        Ok(())
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.size += bytes.len() as u64;
        if self.size > self.listed.size {
            return Err(self.corrupt(format!("it has more than {} bytes", self.listed.size)));
        }
        self.digest.update(bytes);
        Ok(self.file.write_all(bytes)?)
    }

    fn verified(mut self) -> Result<NamedTempFile, Failure> {
        if self.size != self.listed.size {
            return Err(self.corrupt(format!("it has {} bytes instead of {}", self.size, self.listed.size)));
        }
        let found = hex::encode(self.digest.finalize_reset());
        if found != self.listed.sha256 {
            return Err(self.corrupt(format!("its SHA-256 is {found} instead of {}", self.listed.sha256)));
        }
        Ok(self.file)
    }

    fn corrupt(&self, what: String) -> Failure {
        Failure::Corrupt { path: self.listed.path.clone(), what }
    }
}

struct Folder<'a> {
    path: &'a Path,
    force: bool,
}

impl Folder<'_> {
    /// Returns the path for an artifact. It is always below the folder, and passes through no symbolic link.
    fn place(&self, artifact: &str) -> Result<PathBuf, Failure> {
        let refuse = |why| Failure::UnsafePath { path: artifact.to_owned(), why };
        let parts: Vec<&str> = artifact.split('/').collect();
        if parts.iter().any(|part| part.is_empty() || matches!(*part, "." | "..") || part.contains('\0')) {
            return Err(refuse("it is not a plain relative path"));
        }
        let mut place = self.path.to_owned();
        for (at, part) in parts.iter().enumerate() {
            place.push(part);
            let last = at + 1 == parts.len();
            match std::fs::symlink_metadata(&place) {
                Ok(found) if !last && !found.is_dir() => {
                    return Err(refuse("a part of it exists and is not a folder"));
                }
                Ok(found) if last && found.is_dir() => return Err(refuse("a folder of that name exists")),
                Ok(_) if last && !self.force => return Err(Failure::Exists { path: place }),
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(place)
    }

    /// Moves a complete file to its final path, and returns that.
    fn put(&self, file: NamedTempFile, artifact: &str) -> Result<PathBuf, Failure> {
        // Check again: a file written just before may have created a folder or a file with this name.
        let place = self.place(artifact)?;
        if let Some(parent) = place.parent() {
            std::fs::create_dir_all(parent)
                .map_err(|source| Failure::Folder { path: parent.to_owned(), source })?;
        }
        persist(file, &place, self.force).map(|()| place)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_relative_paths_have_a_place() {
        let dir = tempfile::tempdir().unwrap();
        let folder = Folder { path: dir.path(), force: true };
        for path in ["../x", "a/../../x", "/etc/x", "a//x", "", ".", "./x", "a/.", "a/", "x\0y"] {
            let refused = folder.place(path);
            assert!(matches!(refused, Err(Failure::UnsafePath { .. })), "{path:?}: {refused:?}");
        }
        for path in ["x", "a/b/c", "..x", "a/...", "a\\..\\b"] {
            assert_eq!(folder.place(path).unwrap(), dir.path().join(path));
        }
    }

    #[test]
    fn a_link_in_the_folder_is_not_followed() {
        let (dir, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        std::os::unix::fs::symlink(outside.path(), dir.path().join("out")).unwrap();
        let folder = Folder { path: dir.path(), force: true };
        assert!(matches!(folder.place("out/x"), Err(Failure::UnsafePath { .. })));
        // The link itself may be replaced by a file: that stays inside the folder.
        let mut file = NamedTempFile::new_in(dir.path()).unwrap();
        file.write_all(b"new").unwrap();
        folder.put(file, "out").unwrap();
        assert_eq!(std::fs::read(dir.path().join("out")).unwrap(), b"new");
        assert!(outside.path().read_dir().unwrap().next().is_none());
    }

    #[test]
    fn existing_files_stay_unless_forced() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("x"), "old").unwrap();
        let folder = Folder { path: dir.path(), force: false };
        assert!(matches!(folder.place("x"), Err(Failure::Exists { .. })));
        assert!(matches!(folder.place("x/y"), Err(Failure::UnsafePath { .. })));
        assert!(Folder { force: true, ..folder }.place("x").is_ok());
    }
}
