//! Version 2 of the cache service: Twirp calls with JSON, and uploads in Azure's block blob protocol. It
//! serves the same caches as version 1.

use std::io;
use std::sync::Arc;

use serde::Deserialize;
use serde_json::{Value, json};
use storage::caches::key;
use traced::blocking;

use super::{download_url, exists, find_best_match, hash_version};
use crate::error::Error;
use crate::request::{Int64, Request};
use crate::response::{self, Response};
use crate::uploads::{Purpose, Upload, Uploads};
use crate::{Job, blocks};

pub(crate) const SERVICE: &str = "github.actions.results.api.v1.CacheService";

/// The request body of the create, finalize and download calls. Each call uses only some of the fields.
#[derive(Deserialize)]
struct Entry {
    key: String,
    version: String,
    #[serde(default, alias = "restoreKeys")]
    restore_keys: Option<Vec<String>>,
    #[serde(alias = "sizeBytes")]
    size_bytes: Option<Int64>,
}

pub(crate) async fn call(
    job: &Job,
    uploads: &Uploads,
    call: &str,
    request: &mut Request,
) -> Result<Response, Error> {
    let answer = match call {
        "CreateCacheEntry" => create(job, uploads, request.json().await?).await?,
        "FinalizeCacheEntryUpload" => finalize(job, uploads, request.json().await?).await?,
        "GetCacheEntryDownloadURL" => find(job, request.json().await?).await?,
        _ => return Err(Error::NoRoute),
    };
    Ok(response::json(&answer))
}

async fn find(job: &Job, Entry { key, version, restore_keys, .. }: Entry) -> Result<Value, Error> {
    let found = find_best_match(job, &key, &restore_keys.unwrap_or_default().join("\n"), &version).await?;
    let (url, matched) =
        found.as_ref().map(|entry| (download_url(job, entry), &*entry.key)).unwrap_or_default();
    Ok(json!({ "ok": found.is_some(), "signed_download_url": url, "matched_key": matched }))
}

fn find_upload(uploads: &Uploads, name: &str, hash: [u8; 32]) -> Option<Arc<Upload>> {
    uploads
        .find(|purpose| matches!(purpose, Purpose::Cache { key, version } if key == name && *version == hash))
}

async fn create(job: &Job, uploads: &Uploads, Entry { key, version, .. }: Entry) -> Result<Value, Error> {
    let version = hash_version(&version);
    key::check(&key)?;
    if exists(job, &key, version) {
        return Err(Error::Exists(format!("the cache {key:?}")));
    }
    // The client prints the reason only if it comes in an `ok: false` response, not in an HTTP error.
    if let Err(denied) = job.check_may_save_under_own_key() {
        return Ok(json!({ "ok": false, "signed_upload_url": "", "message": denied.to_string() }));
    }
    job.check_disk_space(0).await?;
    // Reuse an unfinished upload, so that a retried call gets the same URL.
    let id = match find_upload(uploads, &key, version) {
        Some(upload) => upload.id,
        None => uploads.begin(Purpose::Cache { key, version }).await?,
    };
    Ok(json!({ "ok": true, "signed_upload_url": job.access.signed_url(&format!("uploads/{id}")) }))
}

/// Verifies and stores an uploaded cache. Idempotent: a retry gets the same response.
async fn finalize(
    job: &Job,
    uploads: &Uploads,
    Entry { key, version, size_bytes, .. }: Entry,
) -> Result<Value, Error> {
    let version = hash_version(&version);
    if let Some(upload) = find_upload(uploads, &key, version) {
        let task_upload = Arc::clone(&upload);
        let blobs = job.blobs();
        let put = move || {
            let mut content = blocks::open_verified(&task_upload, size_bytes.map(|size| size.0), None)?;
            let mut put = blobs.begin()?;
            io::copy(&mut content, &mut put)?;
            Ok::<_, Error>(put.finish()?)
        };
        let store = async { job.add_cache(key.clone(), version, blocking(move || Ok(put())).await??).await };
        uploads.complete(&upload, store).await?;
    }
    let id = job.caches.id(&key, version);
    // Clients accept any positive number as `entry_id`, so use the creation time.
    let created_at = job.state().caches().get(&id).map(|entry| entry.created_at.0.max(1));
    let number = created_at.ok_or_else(|| Error::NotFound(format!("an upload of the cache {key:?}")))?;
    Ok(json!({ "ok": true, "entry_id": number.to_string() }))
}
