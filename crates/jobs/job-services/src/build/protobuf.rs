//! The Protocol Buffers variant of cache service version 2, which sccache uses. sccache stores one entry per
//! compiled file, which would evict the repository's other caches. Its entries therefore go into the build
//! cache.

use http::StatusCode;
use prost::Message;
use sha2::{Digest, Sha256};

use super::{BuildCache, segment};
use crate::Job;
use crate::error::{Error, Limit};
use crate::request::Request;
use crate::response::{self, Response};

pub(crate) const CONTENT_TYPE: &str = "application/protobuf";
const MESSAGE: Limit = Limit { max: 64 * 1024, description: "bytes in a message" };

#[derive(Message)]
struct CreateRequest {
    #[prost(string, tag = "2")]
    key: String,
    #[prost(string, tag = "3")]
    version: String,
}

/// The request body of both `GetCacheEntryDownloadURL` and `FinalizeCacheEntryUpload`.
#[derive(Message)]
struct FindRequest {
    #[prost(string, tag = "2")]
    key: String,
    #[prost(string, tag = "4")]
    version: String,
}

#[derive(Message)]
struct Answer {
    #[prost(bool, tag = "1")]
    ok: bool,
    #[prost(string, tag = "2")]
    url: String,
}

pub(crate) async fn call(
    job: &Job,
    cache: &BuildCache,
    call: &str,
    request: &mut Request,
) -> Result<Response, Error> {
    let body = request.bytes(MESSAGE).await?;
    // Azure's client refuses a URL without a query.
    let download_url = |name: &str| format!("{}/{name}?sig=none", job.access.build_cache_url());
    let find = async || {
        let FindRequest { key, version } = decode(&body)?;
        let name = object_name(&key, &version);
        Ok::<_, Error>(cache.find(segment::object_key(&name)).await.map(|_| download_url(&name)))
    };
    let answer = match call {
        "CreateCacheEntry" => {
            let CreateRequest { key, version } = decode(&body)?;
            job.check_may_save_under_own_key()?;
            Answer { ok: true, url: download_url(&object_name(&key, &version)) }
        }
        "FinalizeCacheEntryUpload" => {
            find().await?.ok_or_else(|| Error::NotFound("an upload of the cache".to_owned()))?;
            Answer { ok: true, url: String::new() }
        }
        "GetCacheEntryDownloadURL" => find().await?.map(|url| Answer { ok: true, url }).unwrap_or_default(),
        _ => return Err(Error::NoRoute),
    };
    Ok(response::whole(StatusCode::OK, CONTENT_TYPE, answer.encode_to_vec()))
}

fn decode<T: Message + Default>(body: &[u8]) -> Result<T, Error> {
    T::decode(body).map_err(|error| Error::Invalid(error.to_string()))
}

fn object_name(key: &str, version: &str) -> String {
    let digest = Sha256::new_with_prefix(Sha256::digest(version)).chain_update(key).finalize();
    format!("cache-service/{}", hex::encode(digest))
}
