//! Shows an artifact as folders and files for the pages. A zip among its files counts as a folder (docs/adr/0094).

mod folder;
mod inner_zip;
mod ticket;

use domain::AttemptId;
use futures::TryStreamExt;
use storage::artifacts::catalog::ListedArtifact;
use storage::artifacts::{Contents, Entry, Reader};
use storage::blobs::ByteStream;

use self::inner_zip::InnerZip;
use crate::operations::artifacts::{self, RangeRequest};
use crate::problem::Problem;
use crate::query::{RunQueries, Runs};
use crate::request::Request;
use crate::response::Answer;
use crate::services::Api;
pub use folder::{Folder, FolderEntry};
pub use ticket::Ticket;

/// An artifact that the caller may read.
pub struct ArtifactFiles {
    pub queries: RunQueries,
    artifact: ListedArtifact,
    reader: Reader,
}

#[must_use]
pub fn is_zip(path: &str) -> bool {
    path.rsplit_once('.').is_some_and(|(_, extension)| extension.eq_ignore_ascii_case("zip"))
}

impl ArtifactFiles {
    /// Fails with 404 if the artifact is missing or hidden.
    pub async fn open(api: &Api, runs: &Runs<'_>, attempt: AttemptId, name: &str) -> Result<Self, Problem> {
        let find = |queries: &RunQueries| {
            queries.attempt(attempt)?;
            queries.artifacts(attempt).into_iter().find(|artifact| artifact.name == name)
        };
        let queries =
            runs.find_catching_up(attempt.job.run.into(), |queries| find(queries).is_some()).await?;
        let artifact = find(&queries).ok_or_else(|| artifacts::no_artifact(name))?;
        let reader = artifacts::open(&queries, api, &artifact).await.map_err(Problem::unreadable_output)?;
        Ok(Self { queries, artifact, reader })
    }

    /// Lists a folder or a zip, starting at the entry named `from`. The empty path is the artifact itself. Returns None
    /// if the path is neither.
    pub async fn list(&self, path: &str, from: &str) -> Result<Option<Folder>, Problem> {
        let prefix = if path.is_empty() { String::new() } else { format!("{path}/") };
        let mut folder = Folder::starting_at(from);
        if let Some((zip, inner_prefix)) = self.enclosing_zip(&prefix).await? {
            for (path, size) in zip.files() {
                if let Some(rest) = path.strip_prefix(inner_prefix) {
                    folder.add(rest, size);
                }
            }
            folder.unusable_names = zip.unusable_names;
            return Ok((folder.files > 0 || inner_prefix.is_empty()).then_some(folder));
        }
        let is_sorted = matches!(self.artifact.contents, Contents::Packed(_));
        let mut files = self.reader.files(if is_sorted { &prefix } else { "" });
        while let Some(file) = files.try_next().await.map_err(Problem::unreadable_output)? {
            match file.path.strip_prefix(&prefix) {
                Some(rest) => folder.add(rest, file.size),
                None if is_sorted => break,
                None => {}
            }
        }
        Ok((folder.files > 0 || path.is_empty()).then_some(folder))
    }

    /// Returns None if no file has this path.
    pub async fn read(&self, path: &str) -> Result<Option<ByteStream>, Problem> {
        if let Some(file) = self.find(path).await? {
            return self.reader.read(&file, 0..file.size).await.map(Some).map_err(Problem::unreadable_output);
        }
        match self.enclosing_zip(path).await? {
            Some((zip, inner_path)) => zip.read(inner_path).await,
            None => Ok(None),
        }
    }

    /// Answers a request with a `Range` header. Returns None without one, and for a file in a zip, which has no ranges.
    pub async fn serve_range(&self, api: &Api, request: &Request, path: &str) -> Option<Answer> {
        let range = RangeRequest::from_request(request)?;
        self.find(path).await.ok()??;
        let served = artifacts::serve_file(&self.queries, api, &self.artifact, path, Some(range)).await;
        Some(served.map(|raw| raw.0))
    }

    async fn find(&self, path: &str) -> Result<Option<Entry>, Problem> {
        self.reader.find(path).await.map_err(Problem::unreadable_output)
    }

    /// Returns the zip that a path leads into, and the rest of the path.
    async fn enclosing_zip<'a>(&self, path: &'a str) -> Result<Option<(InnerZip, &'a str)>, Problem> {
        /// Each candidate costs a lookup, and the path comes from the request.
        const MAX_CANDIDATES: usize = 8;
        let ends = path.match_indices('/').map(|(at, _)| at).filter(|at| is_zip(&path[..*at]));
        for end in Vec::from_iter(ends.take(MAX_CANDIDATES)) {
            if let Some(file) = self.find(&path[..end]).await? {
                return Ok(Some((InnerZip::open(self.reader.clone(), file).await?, &path[end + 1..])));
            }
        }
        Ok(None)
    }
}
