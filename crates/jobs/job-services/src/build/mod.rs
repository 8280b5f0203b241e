//! The HTTP interface of the build cache: `GET`, `HEAD` and `PUT` of objects at any path, and the subset of
//! WebDAV that sccache needs.

mod cache;
mod catalog;
mod object_kind;
pub(crate) mod protobuf;
mod segment;
mod tally;
pub(crate) mod trees;

use std::sync::Arc;

use http::StatusCode;
use http::header::ALLOW;
use job_protocol::wire::TREE_REQUEST;

use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Response};

pub(crate) use cache::BuildCache;
use object_kind::ObjectKind;

pub(crate) async fn serve(
    cache: &Arc<BuildCache>,
    method: &str,
    name: &str,
    request: &mut Request,
) -> Result<Response, Error> {
    let kind = ObjectKind::of(name);
    let key = kind.key(&cache.job, cache.stamp.get(), name);
    let miss = || response::empty(StatusCode::NOT_FOUND);
    Ok(match method {
        "GET" | "HEAD" => {
            let Some(hit) = cache.find(key).await else { return Ok(miss()) };
            // sccache reads this object at each start, to try the cache.
            if method == "GET" && !name.ends_with(".sccache_check") {
                cache.count_hit(&hit);
            }
            // Report a read error as a miss, because some clients disable the cache after an error.
            response::download(request, hit.object.size, |range| cache.read(&hit, range))
                .await
                .unwrap_or_else(|_| miss())
        }
        // Reject Azure-style block uploads: a single block would be stored as if it were the whole object.
        "PUT" if request.query("comp").is_some() => {
            return Err(Error::Invalid("upload an object of the build cache in one request".to_owned()));
        }
        "POST" if name == "troupe-warning" => {
            cache.receive_warning(request).await?;
            response::empty(StatusCode::OK)
        }
        "POST" if name == TREE_REQUEST => trees::lend(cache, request).await?,
        "PUT" => {
            cache.put(key, kind, request).await?;
            response::empty(StatusCode::CREATED)
        }
        // The cache has no real directories, so creating one always succeeds.
        "MKCOL" => response::empty(StatusCode::CREATED),
        "PROPFIND" if name.is_empty() || request.0.uri().path().ends_with('/') => {
            properties(request, "<D:resourcetype><D:collection/></D:resourcetype>")
        }
        "PROPFIND" => cache.find(key).await.map_or_else(miss, |hit| {
            properties(
                request,
                &format!("<D:resourcetype/><D:getcontentlength>{}</D:getcontentlength>", hit.object.size),
            )
        }),
        _ => response::with_header(
            response::empty(StatusCode::METHOD_NOT_ALLOWED),
            ALLOW,
            "GET, HEAD, PUT, MKCOL, PROPFIND",
        ),
    })
}

/// Builds a `PROPFIND` response. The modification time is a constant: objects have none, but sccache requires
/// one.
fn properties(request: &Request, properties: &str) -> Response {
    let path = request.0.uri().path().replace('&', "&amp;").replace('<', "&lt;");
    let xml = format!(
        "<?xml version=\"1.0\" encoding=\"utf-8\"?>\
         <D:multistatus xmlns:D=\"DAV:\"><D:response><D:href>{path}</D:href><D:propstat>\
         <D:prop>{properties}<D:getlastmodified>Thu, 01 Jan 1970 00:00:00 GMT</D:getlastmodified></D:prop>\
         <D:status>HTTP/1.1 200 OK</D:status></D:propstat></D:response></D:multistatus>"
    );
    response::whole(StatusCode::MULTI_STATUS, "application/xml", xml)
}
