//! Implements Azure's block blob upload protocol. A client sends either the whole content at once, or several
//! blocks followed by a block list.

use std::fs::{self, File};
use std::io;
use std::sync::Arc;

use http::{HeaderName, StatusCode};
use sha2::{Digest, Sha256};
use tempfile::NamedTempFile;
use traced::blocking;

use crate::Job;
use crate::error::{Error, Limit};
use crate::files::file_digest;
use crate::request::Request;
use crate::response::{self, Response};
use crate::uploads::{PARTS, Purpose, Upload};

/// The name of the upload part that holds the complete content.
const COMPLETE_PART: &str = "whole";
const BLOCK_LIST: Limit = Limit { max: PARTS.max * 128, description: "bytes in a block list" };

/// Returns a block's file name. Hashes the id, because a client-chosen id is not safe as a file name.
fn block_name(id: &str) -> String {
    hex::encode(&Sha256::digest(id)[..16])
}

/// Handles Azure's Put Blob, Put Block and Put Block List requests.
pub(crate) async fn put(
    job: &Arc<Job>,
    upload: Arc<Upload>,
    limit: Limit,
    request: &mut Request,
) -> Result<Response, Error> {
    match request.query("comp").as_deref() {
        None => {
            let (file, size) = request.save_body(job, limit).await?;
            Arc::clone(&upload).add(COMPLETE_PART.to_owned(), file, size, limit).await?;
        }
        Some("block") => {
            let name = block_name(&request.required_query("blockid")?);
            let (file, size) = request.save_body(job, limit).await?;
            Arc::clone(&upload).add(name, file, size, limit).await?;
        }
        Some("blocklist") => {
            let _guard = upload.exclusive().await.ok_or_else(|| Error::NotFound("the upload".to_owned()))?;
            let list = request.bytes(BLOCK_LIST).await?;
            let job = Arc::clone(job);
            let upload = Arc::clone(&upload);
            blocking(move || Ok(join(&job, &upload, &String::from_utf8_lossy(&list), limit))).await??;
        }
        Some(_) => return Err(Error::NoRoute),
    }
    // BuildKit's client crashes without this header.
    let name = HeaderName::from_static("x-ms-request-id");
    Ok(response::with_header(response::empty(StatusCode::CREATED), name, &upload.id.to_string()))
}

/// Extracts the block ids from an XML block list. The ids are base64, so they need no XML unescaping.
fn block_ids(list: &str) -> impl Iterator<Item = &str> {
    let elements = list.split('<').filter_map(|element| element.split_once('>'));
    elements
        .filter(|(tag, _)| matches!(*tag, "Latest" | "Uncommitted" | "Committed"))
        .map(|(_, id)| id.trim())
}

/// Concatenates the blocks named in `list` into one file, and deletes the blocks. Blocking.
fn join(job: &Job, upload: &Upload, list: &str, limit: Limit) -> Result<(), Error> {
    let blocks = upload.parts()?;
    let mut size = 0;
    // The blocks are already joined: the client missed the response and is retrying.
    if blocks.contains_key(COMPLETE_PART) {
        return Ok(());
    }
    for id in block_ids(list) {
        size += blocks
            .get(&block_name(id))
            .ok_or_else(|| Error::Invalid(format!("block {id:?} was not uploaded")))?;
        limit.check(size)?;
    }
    job.blobs().check_free_space(size)?;
    let mut whole = NamedTempFile::new_in(&job.directory)?;
    block_ids(list).try_for_each(|id| upload.copy(&block_name(id), whole.as_file_mut()))?;
    whole.persist(upload.path(COMPLETE_PART)).map_err(io::Error::from)?;
    Ok(blocks.keys().try_for_each(|block| fs::remove_file(upload.path(block)))?)
}

/// Opens the uploaded content and checks it against the size and hash that the client reported. Blocking.
pub(crate) fn open_verified(upload: &Upload, size: Option<u64>, hash: Option<&str>) -> Result<File, Error> {
    let what = if matches!(upload.purpose, Purpose::Cache { .. }) { "cache" } else { "artifact" };
    let file = File::open(upload.path(COMPLETE_PART)).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => Error::Invalid(format!("the {what}'s content was not uploaded")),
        _ => error.into(),
    })?;
    let found = file.metadata()?.len();
    if let Some(size) = size.filter(|size| *size != found) {
        return Err(Error::Invalid(format!(
            "the {what} should have {size} bytes, but {found} were uploaded"
        )));
    }
    if let Some(hash) = hash {
        let found = format!("sha256:{}", hex::encode(file_digest(&file)?));
        if !found.eq_ignore_ascii_case(hash) {
            return Err(Error::Invalid(format!(
                "the {what} should have the hash {hash:?}, but the upload has {found}"
            )));
        }
    }
    Ok(file)
}
