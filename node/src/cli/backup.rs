//! `troupe cluster backup`: saves the state of a running cluster to a file, optionally with logs, artifacts
//! and caches. With `--verify`, checks such a file offline.
//!
//! The backup is verified while it is written, and the file gets its final name only once it is complete.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use client::host::BackupArgs;
use common::error::{Cause, with_context};
use futures::TryStreamExt;
use raft_store::backup::{Backup, BackupError, Contents};
use reqwest::Response;
use serde_json::{Value, json};
use tempfile::NamedTempFile;
use tokio_util::io::{StreamReader, SyncIoBridge};

use super::{Client, Failure, NodeFailure, lost_output, output, table};
use api::archive::{BackupBlobs, list_output};
use api::dto::LostOutputView;
use api::operations::backup::TakeBackup;
use client::api_client::ApiRequest;

/// Exit code when some logs or files are missing from the backup.
const EXIT_INCOMPLETE: u8 = 1;

/// Writes or verifies a backup and returns the exit code. A failed download leaves an existing file intact.
pub async fn run(client: &Client, args: &BackupArgs, json: bool) -> Result<u8, Failure> {
    let path = &args.file;
    if args.verify {
        return verify(path, json);
    }
    let to_output = path.as_os_str() == "-";
    if !to_output {
        check_destination(path, args.force)?;
    }
    let request = ApiRequest::new(&TakeBackup { blobs: Some(args.blobs) });
    let response = client.send(&request).await?;
    let contents = if to_output {
        copy_checked(client, response, io::stdout()).await?.1
    } else {
        let in_folder = |source| Failure::WriteFolder { path: parent_dir(path).to_owned(), source };
        // Only this user can read the temporary file. That matters because a backup holds encrypted secrets
        // and token hashes.
        let file =
            tempfile::Builder::new().prefix(".troupe-").tempfile_in(parent_dir(path)).map_err(in_folder)?;
        let (file, contents) = copy_checked(client, response, file).await?;
        persist_synced(file, path, args.force)?;
        contents
    };
    let blobs = BackupBlobs::from_contents(&contents);
    if to_output {
        let about = &contents.about;
        output::notice(&format!(
            "backed up {} runs at log entry {} of cluster {}",
            about.runs, about.index, about.cluster
        ));
    } else if json {
        output::print_json(&to_json(path, &contents, blobs.as_ref()))?;
    } else {
        table::print_fields(&to_fields(&contents, blobs.as_ref()))?;
    }
    Ok(report_missing_blobs(blobs))
}

/// Reads a backup file as a restore would, and checks each blob against its digest.
fn verify(path: &Path, json: bool) -> Result<u8, Failure> {
    let failed = |source| NodeFailure::VerifyBackup { path: path.to_owned(), source };
    let backup = Backup::open(path).map_err(failed)?;
    let survivors = list_output(&backup).map_err(|error| failed(BackupError::Read(error)))?;
    let lost = LostOutputView::new(&survivors.lost(backup.state()), usize::MAX);
    let blobs = BackupBlobs::from_contents(backup.contents());
    if json {
        let mut all = to_json(path, backup.contents(), blobs.as_ref());
        all["lost"] = json!(lost);
        output::print_json(&all)?;
    } else {
        let mut all = to_fields(backup.contents(), blobs.as_ref());
        all.push(("not in the backup", lost_output::summary(&lost).unwrap_or_default()));
        table::print_fields(&all)?;
        output::notice(&format!("{} is intact, and this release can restore it", path.display()));
    }
    Ok(report_missing_blobs(blobs))
}

/// Prints a notice for each node whose logs or files are missing from the backup. Returns the exit code.
fn report_missing_blobs(blobs: Option<BackupBlobs>) -> u8 {
    let missing = blobs.map(|blobs| blobs.missing).unwrap_or_default();
    for gap in &missing {
        let logs = gap.logs;
        let files = gap.files;
        output::notice(&format!("{logs} logs and {files} files of {} are missing: {}", gap.node, gap.why));
    }
    if missing.is_empty() { 0 } else { EXIT_INCOMPLETE }
}

pub fn to_json(path: &Path, contents: &Contents, blobs: Option<&BackupBlobs>) -> Value {
    let about = &contents.about;
    json!({
        "file": path, "size": contents.size, "cluster": about.cluster, "index": about.index, "at": about.at.0,
        "runs": about.runs, "version": about.version, "blobs": blobs,
    })
}

/// Returns a backup's summary as name and value pairs for `table::print_fields`.
pub fn to_fields(contents: &Contents, blobs: Option<&BackupBlobs>) -> Vec<(&'static str, String)> {
    let about = &contents.about;
    let at = UNIX_EPOCH + Duration::from_millis(about.at.0);
    vec![
        ("cluster", about.cluster.clone()),
        ("log entry", about.index.to_string()),
        ("taken", httpdate::fmt_http_date(at)),
        ("runs", about.runs.to_string()),
        ("logs", blobs.map(|blobs| blobs.logs.to_string()).unwrap_or_default()),
        ("artifacts and caches", blobs.map(|blobs| blobs.files.to_string()).unwrap_or_default()),
        ("bytes", contents.size.to_string()),
    ]
}

fn parent_dir(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Fails if the path is not a regular file, or exists without `force`. Called before the download starts.
fn check_destination(path: &Path, force: bool) -> Result<(), Failure> {
    match fs::metadata(path) {
        Ok(found) if !found.is_file() => {
            let source = io::Error::other("it exists and is not a regular file");
            Err(Failure::WriteFolder { path: path.to_owned(), source })
        }
        Ok(_) if !force => Err(Failure::FileExists { path: path.to_owned() }),
        _ => Ok(()),
    }
}

/// Syncs the file, renames it to `path`, and syncs the parent directory.
fn persist_synced(file: NamedTempFile, path: &Path, force: bool) -> Result<(), Failure> {
    let failed = |source| Failure::WriteFolder { path: parent_dir(path).to_owned(), source };
    file.as_file().sync_all().map_err(failed)?;
    let named = if force { file.persist(path) } else { file.persist_noclobber(path) };
    match named {
        Err(error) if error.error.kind() == io::ErrorKind::AlreadyExists => {
            Err(Failure::FileExists { path: path.to_owned() })
        }
        named => {
            named.map_err(|error| failed(error.error))?;
            File::open(parent_dir(path)).and_then(|folder| folder.sync_all()).map_err(failed)
        }
    }
}

/// Copies the response body to `to` while verifying that it is a complete, valid backup.
async fn copy_checked<W: Write + Send + 'static>(
    client: &Client,
    response: Response,
    to: W,
) -> Result<(W, Contents), Failure> {
    let stream = response.bytes_stream().map_err(io::Error::other);
    let from = SyncIoBridge::new(StreamReader::new(Box::pin(stream)));
    let copied = tokio::task::spawn_blocking(move || {
        let mut copy = TeeReader { from, to, failed: None };
        let read = Contents::read(&mut copy);
        let flushed = copy.to.flush();
        (copy.to, copy.failed.or(flushed.err()), read)
    });
    let (to, failed, read) = copied.await.map_err(io::Error::other)?;
    if let Some(error) = failed {
        return Err(error.into());
    }
    let bad = |source: Cause| Failure::BadBackup { addr: client.addr().to_owned(), source };
    match read {
        Ok(contents) => Ok((to, contents)),
        Err(BackupError::Read(error)) => Err(bad(with_context("the connection broke", error))),
        Err(error) => Err(bad(error.into())),
    }
}

/// A reader that also writes every byte it reads to `to`.
struct TeeReader<R, W> {
    from: R,
    to: W,
    failed: Option<io::Error>,
}

impl<R: Read, W: Write> Read for TeeReader<R, W> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let count = self.from.read(bytes)?;
        self.to.write_all(&bytes[..count]).map_err(|error| {
            self.failed = Some(error);
            io::ErrorKind::BrokenPipe
        })?;
        Ok(count)
    }
}
