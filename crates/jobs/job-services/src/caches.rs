//! Version 1 of the cache service that `@actions/cache` calls. The client packs and unpacks the archives.

pub(crate) mod v2;

use std::sync::Arc;

use domain::{Blob, CacheEntry, Material, MaterialKind};
use http::StatusCode;
use http::header::CONTENT_RANGE;
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use storage::blobs::{Blobs, Source};
use storage::caches::key;
use traced::blocking;

use crate::Job;
use crate::error::{Error, Limit};
use crate::request::Request;
use crate::response::{self, Response};
use crate::uploads::{Purpose, Upload, Uploads};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ReserveRequest {
    key: String,
    version: String,
    cache_size: Option<u64>,
}

#[derive(Deserialize)]
struct Commit {
    size: u64,
}

/// Hashes a client's cache version with a fixed prefix. This keeps clients from choosing a version that the
/// node uses for its own archives and segments.
fn hash_version(version: &str) -> [u8; 32] {
    Sha256::new().chain_update("toolkit cache\0").chain_update(version).finalize().into()
}

pub(crate) fn limit(job: &Job) -> Limit {
    let one = Limit { max: job.limits.cache_bytes, description: "bytes in one cache (caches.cache_mib)" };
    let all = Limit {
        max: job.limits.caches_quota,
        description: "bytes in a repository's caches (caches.repository_mib)",
    };
    if one.max <= all.max { one } else { all }
}

fn exists(job: &Job, key: &str, version: [u8; 32]) -> bool {
    job.caches.is_saved(&job.state(), key, version)
}

fn describe(job: &Job, entry: &CacheEntry) -> Value {
    json!({
        "cacheKey": entry.key,
        "cacheVersion": hex::encode(entry.version),
        "scope": entry.scope,
        "creationTime": response::rfc3339(entry.created_at),
        "archiveLocation": download_url(job, entry),
    })
}

fn download_url(job: &Job, entry: &CacheEntry) -> String {
    job.access.signed_url(&format!("caches/{}", hex::encode(entry.digest)))
}

/// Finds the best cache for the primary key `first` and the newline-separated restore keys in `others`. Marks
/// the cache as used.
async fn find_best_match(
    job: &Job,
    first: &str,
    others: &str,
    version: &str,
) -> Result<Option<CacheEntry>, Error> {
    let keys = key::parse_keys(first, others)?;
    let found = job.caches.find(&job.state(), hash_version(version), &keys).map(|(entry, _)| entry.clone());
    if let Some(entry) = &found {
        job.mark_used(entry).await;
    }
    Ok(found)
}

pub(crate) async fn find(job: &Job, request: &Request) -> Result<Response, Error> {
    let keys = request.required_query("keys")?;
    let version = request.required_query("version")?;
    let (first, others) = keys.split_once(',').unwrap_or((&keys, ""));
    let found = find_best_match(job, first, &others.replace(',', "\n"), &version).await?;
    let Some(entry) = found else { return Ok(response::empty(StatusCode::NO_CONTENT)) };
    Ok(response::json(&describe(job, &entry)))
}

/// Lists the caches whose key starts with the `key` parameter. With debug output on, the client prints this
/// list after a miss.
pub(crate) fn list(job: &Job, request: &Request) -> Result<Response, Error> {
    let key = request.required_query("key")?;
    let found = job.caches(|entry| entry.key.starts_with(&key));
    let found: Vec<_> = found.iter().map(|entry| describe(job, entry)).collect();
    Ok(response::json(&json!({ "totalCount": found.len(), "artifactCaches": found })))
}

pub(crate) async fn download(job: &Job, digest: &str, request: &Request) -> Result<Response, Error> {
    let digest = hex::decode(digest).unwrap_or_default();
    let found = job.caches(|entry| entry.digest[..] == digest);
    let entry = found.first().ok_or_else(|| Error::NotFound("the cache".to_owned()))?;
    job.materials.add(Material::hashed(MaterialKind::Cache, &entry.key, &entry.digest)).await?;
    let blob = entry.blob();
    Ok(response::download(request, blob.size, |range| job.storage.read(blob, range)).await?)
}

pub(crate) async fn reserve(job: &Job, uploads: &Uploads, request: &mut Request) -> Result<Response, Error> {
    job.check_may_save_under_own_key()?;
    let ReserveRequest { key, version, cache_size } = request.json().await?;
    let version = hash_version(&version);
    let size = cache_size.unwrap_or(0);
    key::check(&key)?;
    if exists(job, &key, version) {
        return Err(Error::Exists(format!("the cache {key:?}")));
    }
    let begin = async {
        limit(job).check(size)?;
        // Require twice the size, because the chunks and the joined blob are on disk at the same time.
        job.check_disk_space(size.saturating_mul(2)).await?;
        uploads.begin(Purpose::Cache { key, version }).await
    };
    Ok(match begin.await {
        Ok(id) => response::json(&json!({ "cacheId": id })),
        Err(error) => {
            // Always respond with 400. For any other status, the client hides the message or reports that
            // another job is creating the cache.
            let mut response = error.response();
            *response.status_mut() = StatusCode::BAD_REQUEST;
            response
        }
    })
}

pub(crate) async fn add_chunk(
    job: &Job,
    upload: Arc<Upload>,
    request: &mut Request,
) -> Result<Response, Error> {
    let Purpose::Cache { .. } = upload.purpose else { return Err(Error::NoRoute) };
    let range = request.header(CONTENT_RANGE).and_then(content_range);
    let (start, end) =
        range.ok_or_else(|| Error::Invalid("expected `Content-Range: bytes FIRST-LAST/*`".to_owned()))?;
    limit(job).check(end)?;
    let length = end - start;
    let (file, size) =
        request.save_body(job, Limit { max: length, description: "bytes that Content-Range names" }).await?;
    if size != length {
        return Err(Error::Invalid(format!("Content-Range names {length} bytes, but the body has {size}")));
    }
    upload.add(chunk_name(start), file, size, limit(job)).await?;
    Ok(response::empty(StatusCode::NO_CONTENT))
}

/// Parses a `Content-Range` header into its start offset and exclusive end offset.
fn content_range(header: &str) -> Option<(u64, u64)> {
    let (first, last) = header.strip_prefix("bytes ")?.split_once('/')?.0.split_once('-')?;
    Some((first.parse().ok()?, last.parse::<u64>().ok()?.checked_add(1)?)).filter(|(start, end)| start < end)
}

/// Returns a chunk's file name. The offset is zero-padded, so that the names sort by offset.
fn chunk_name(offset: u64) -> String {
    format!("{offset:020}")
}

pub(crate) async fn commit(
    job: &Job,
    uploads: &Uploads,
    id: &str,
    request: &mut Request,
) -> Result<Response, Error> {
    let upload = match uploads.get(id) {
        Err(_) if uploads.was_stored(id) => return Ok(response::empty(StatusCode::NO_CONTENT)),
        found => found?,
    };
    let Purpose::Cache { key, version } = &upload.purpose else { return Err(Error::NoRoute) };
    let Commit { size } = request.json().await?;
    let store = async {
        let upload = Arc::clone(&upload);
        let blobs = job.blobs();
        let blob = blocking(move || Ok(join(&upload, size, &blobs))).await??;
        job.add_cache(key.clone(), *version, blob).await
    };
    uploads.complete(&upload, store).await?;
    match exists(job, key, *version) {
        true => Ok(response::empty(StatusCode::NO_CONTENT)),
        false => Err(Error::NotFound(format!("the cache {key:?}"))),
    }
}

/// Stores the chunks as one blob. Blocking.
fn join(upload: &Upload, size: u64, blobs: &Blobs) -> Result<Blob, Error> {
    let chunks = upload.parts()?;
    let mut end = 0;
    for (name, length) in &chunks {
        if *name != chunk_name(end) {
            return Err(Error::Invalid(format!("the chunks overlap or leave a gap at byte {end}")));
        }
        end += length;
    }
    if end != size {
        return Err(Error::Invalid(format!("the cache should have {size} bytes, but {end} were uploaded")));
    }
    let mut put = blobs.begin()?;
    chunks.keys().try_for_each(|chunk| upload.copy(chunk, &mut put))?;
    Ok(put.finish()?)
}
