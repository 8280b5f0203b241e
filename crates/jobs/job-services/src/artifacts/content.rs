//! Converts an uploaded artifact to its stored form, and enforces its size limits and quota.

use std::fs::File;
use std::io::{self, Seek};

use domain::Pack;
use storage::artifacts::{ProgressCallback, pack_zip};
use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, ZipWriter};

use crate::Job;
use crate::error::{Error, Limit};

/// The allowance for zip metadata per file.
const ENTRY_BYTES: u64 = 1024;

/// Returns the size limit for an uploaded zip: the artifact limit plus an allowance for zip overhead. The
/// exact size of the files is checked later, when they are packed.
pub(crate) fn limit(job: &Job) -> Limit {
    let limits = job.limits.artifact;
    let max = limits
        .bytes
        .saturating_add(limits.bytes / 1000)
        .saturating_add(limits.files.saturating_mul(ENTRY_BYTES));
    Limit { max, description: "bytes in the zip of one artifact (artifacts.artifact_mib)" }
}

/// Stores the files of the zip in `content`. If `file_name` is given, `content` is not a zip and is stored as
/// a single file of that name. Blocking.
pub(super) fn pack(job: &Job, mut content: File, file_name: Option<&str>) -> Result<Pack, Error> {
    if let Some(name) = file_name {
        job.blobs().check_free_space(content.metadata()?.len())?;
        content = wrap_in_zip(content, name, tempfile::tempfile_in(&job.directory)?)?;
    }
    Ok(pack_zip(content, job.limits.artifact, &job.blobs(), quota_watcher(job))?)
}

/// Returns a progress callback that fails once the artifact exceeds the repository's remaining quota.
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
