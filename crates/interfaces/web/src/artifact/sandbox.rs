//! Serves the files of an artifact to the holder of a ticket, in an origin of their own (docs/adr/0094).

use std::io;

use api::artifact_files::{ArtifactFiles, Ticket};
use api::request::Request;
use api::{Answer, Api, Code, Problem};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use maud::html;
use storage::blobs::ByteStream;
use warp::http::header;
use warp::reply::Response;

use super::content::{self, BINARY};
use super::{Location, encode_path};
use crate::html::assets;
use crate::reply::{self, no_page, with_header};

/// Without `allow-same-origin`, a document gets an origin that equals no other.
const POLICY: &str = "sandbox allow-scripts allow-popups allow-downloads; \
    default-src 'self' 'unsafe-inline' 'unsafe-eval' data: blob:; form-action 'none'";
/// This much of a file decides on its type.
const HEAD_BYTES: usize = 4096;

pub(super) fn url(ticket: &Ticket, path: &str) -> String {
    format!("/view/{}/{}", ticket.encode(), encode_path(path))
}

/// `rest` is `TICKET/PATH`, so that a report's relative links keep the ticket.
pub(crate) async fn serve(api: &Api, request: &Request, rest: &str) -> Answer {
    if is_code_for_own_page(request) {
        return Err(Problem::new(Code::Forbidden, "the pages load no scripts or styles from artifacts"));
    }
    let (ticket, path) = rest.split_once('/').unwrap_or((rest, ""));
    let ticket = Ticket::decode(ticket).ok_or_else(no_page)?;
    let lasting = Location { attempt: ticket.attempt, artifact: &ticket.artifact, path }.url(None);
    let Some(queries) = ticket.redeem(api).await? else { return Ok(reply::redirect(&lasting)) };
    let files = ArtifactFiles::open(api, &queries.runs(api), ticket.attempt, &ticket.artifact).await?;
    if let Some(media_type) = content::media_type(path)
        && let Some(part) = files.serve_range(api, request, path).await
    {
        return Ok(allow_reads(isolate(part?, media_type)));
    }
    if let Some(bytes) = files.read(path).await? {
        return show(api, path, bytes).await.map(allow_reads);
    }
    let folder = files.list(path, "").await?.ok_or_else(|| no_file(path))?;
    Ok(reply::redirect(&match folder.report.as_deref() {
        Some("index.html") => url(&ticket, format!("{path}/index.html").trim_start_matches('/')),
        _ => lasting,
    }))
}

pub(super) async fn download(files: &ArtifactFiles, path: &str) -> Answer {
    let bytes = files.read(path).await?.ok_or_else(|| no_file(path))?;
    Ok(isolate(api::response::stream(bytes, BINARY), BINARY))
}

/// The pages' policy trusts this host for scripts and styles. A sandboxed document's requests count as cross-site.
fn is_code_for_own_page(request: &Request) -> bool {
    let is_code = |target: &str| matches!(target, "script" | "style") || target.ends_with("worker");
    request.header("sec-fetch-site") == Some("same-origin")
        && request.header("sec-fetch-dest").is_some_and(is_code)
}

fn no_file(path: &str) -> Problem {
    Problem::not_found("artifact file", &path)
}

/// The page of an unavailable file reloads itself, which cannot help a damaged one.
fn unreadable(error: io::Error) -> Problem {
    match error.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput => {
            Problem::new(Code::Invalid, error.to_string())
        }
        _ => Problem::unreadable_output(error),
    }
}

async fn show(api: &Api, path: &str, bytes: ByteStream) -> Answer {
    let mut rest = bytes.fuse();
    let mut head = Vec::new();
    while head.len() < HEAD_BYTES
        && let Some(piece) = rest.try_next().await.map_err(unreadable)?
    {
        head.extend_from_slice(&piece);
    }
    let start = &head[..head.len().min(HEAD_BYTES)];
    let content_type = content::content_type(path, start);
    if content_type.starts_with("text/html")
        && let Some(at) = content::script_position(start)
    {
        let script = html! { script src={ (api.public_origin_and_path().1) (assets::REPORT.url()) } {} };
        head.splice(at..at, script.into_string().into_bytes());
    }
    let body = stream::iter([Ok(Bytes::from(head))]).chain(rest).boxed();
    Ok(isolate(api::response::stream(body, BINARY), &content_type))
}

/// Every file gets the sandbox, because SVG and XML can run scripts too.
fn isolate(response: Response, content_type: &str) -> Response {
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        // Either value also keeps `path_prefix` from changing the file's links.
        (header::CONTENT_DISPOSITION, if content_type == BINARY { "attachment" } else { "inline" }),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    headers.into_iter().fold(response, |response, (name, value)| with_header(response, name, value))
}

/// A report's own modules, fonts and data have another origin than the report.
fn allow_reads(response: Response) -> Response {
    with_header(response, header::ACCESS_CONTROL_ALLOW_ORIGIN, "*")
}
