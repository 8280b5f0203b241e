//! Packs the content of an artifact.

use std::fs::File;
use std::io::{self, Seek};

use domain::Pack;
use storage::artifacts::{ProgressCallback, pack_zip};
use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, ZipWriter};

use crate::Job;
use crate::error::{Error, Limit};

/// What a zip may need for each file besides its content.
const ENTRY_BYTES: u64 = 1024;

/// A zip can be a little larger than its files. Their exact size is checked when they are packed.
pub(crate) fn limit(job: &Job) -> Limit {
    let limits = job.limits.artifact;
    let max = limits
        .bytes
        .saturating_add(limits.bytes / 1000)
        .saturating_add(limits.files.saturating_mul(ENTRY_BYTES));
    Limit { max, description: "bytes in the zip of one artifact (artifacts.artifact_mib)" }
}

/// Stores the files of a zip. With a name, stores the content itself as one file. Blocking.
pub(super) fn pack(job: &Job, mut content: File, file_name: Option<&str>) -> Result<Pack, Error> {
    if let Some(name) = file_name {
        job.blobs().check_free_space(content.metadata()?.len())?;
        content = wrap_in_zip(content, name, tempfile::tempfile_in(&job.directory)?)?;
    }
    Ok(pack_zip(content, job.limits.artifact, &job.blobs(), quota_watcher(job))?)
}

/// Fails as soon as the artifact is too large for what is left of the repository's quota.
pub(super) fn quota_watcher(job: &Job) -> ProgressCallback {
    let max = job.limits.artifacts_quota.unwrap_or(u64::MAX);
    let quota = Limit { max, description: "bytes in a repository's artifacts (artifacts.repository_mib)" };
    let used = job.state().artifact_quota_used(job.attempt);
    Box::new(move |stored| {
        quota
            .check(used.saturating_add(stored))
            .map_err(|error| io::Error::new(io::ErrorKind::QuotaExceeded, error))
    })
}

fn wrap_in_zip(mut content: File, name: &str, to: File) -> io::Result<File> {
    let mut zip = ZipWriter::new(to);
    zip.start_file(
        name,
        SimpleFileOptions::default().compression_method(CompressionMethod::Stored).large_file(true),
    )?;
    io::copy(&mut content, &mut zip)?;
    let mut file = zip.finish()?;
    file.rewind()?;
    Ok(file)
}
