//! Lists and serves artifacts.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use common::error::with_context;
use domain::AttemptId;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use storage::artifacts::Reader;
use storage::artifacts::catalog::ListedArtifact;
use storage::blobs::ByteStream;
use tokio::time::{Instant, timeout_at};
use warp::http::{StatusCode, header};
use warp::reply::Response;

use super::runs;
use crate::call::Call;
use crate::context::Context;
use crate::conversions;
use crate::dto::{ArtifactView, RunArtifactView};
use crate::endpoint::{RawResponse, endpoint};
use crate::page::Page;
use crate::problem::{Code, Problem};
use crate::query::RunQueries;
use crate::request::Request;
use crate::response;
use crate::response::set_header;
use crate::services::Api;
pub use api_model::operations::artifacts::{ListArtifacts, ListRunArtifacts, ReadArtifact, ReadArtifactZip};

/// Large enough for 1,000 files and all step summaries in a single page.
const FILES_PER_PAGE: usize = 2000;
/// How long a request for an attempt waits for the file lists of its artifacts.
const VIEW_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of artifact manifests that one request reads concurrently.
const MAX_CONCURRENT_READS: usize = 8;

endpoint!(ListRunArtifacts => list_run_artifacts);

async fn list_run_artifacts(call: &Call<'_, ListRunArtifacts>) -> Result<Page<RunArtifactView>, Problem> {
    let (run, queries) = runs::existing_path_run(call).await?;
    Ok(Page::complete(queries.run_artifact_views(run)))
}

endpoint!(ListArtifacts => list_artifacts);

async fn list_artifacts(call: &Call<'_, ListArtifacts>) -> Result<Page<ArtifactView>, Problem> {
    let params = call.params();
    let name = params.name.text();
    let cursor = params.cursor.text();
    let invalid = || Problem::invalid("cursor", "expected the value of `next` in the previous page");
    let cursor = cursor.as_deref().map(|cursor| cursor.split_once('/').ok_or_else(invalid)).transpose()?;
    let (attempt, queries) = call.path_attempt().await?;
    let mut all = queries.artifacts(attempt);
    all.retain(|artifact| name.as_ref().is_none_or(|name| *name == artifact.name));
    if let Some((name, _)) = cursor {
        all.drain(..all.iter().position(|artifact| artifact.name == name).ok_or_else(|| no_artifact(name))?);
    }
    let files = list_files(&queries, call.api, all, cursor.map_or("", |(_, path)| path), None);
    let mut items: Vec<_> =
        files.take(FILES_PER_PAGE + 1).try_collect().await.map_err(Problem::unreadable_output)?;
    let next = items.get(FILES_PER_PAGE).map(|file| format!("{}/{}", file.name, file.path));
    items.truncate(FILES_PER_PAGE);
    Ok(Page { items, next })
}

/// Lists the first page of an attempt's files, as far as they can be read within `VIEW_TIMEOUT`. Also returns
/// whether the list is incomplete.
pub(super) async fn list_first_page(
    queries: &RunQueries,
    api: &Api,
    attempt: AttemptId,
) -> (Vec<ArtifactView>, bool) {
    let all = queries.artifacts(attempt);
    let count: u64 = all.iter().map(|artifact| artifact.contents.totals().0).sum();
    let files = list_files(queries, api, all, "", Some(Instant::now() + VIEW_TIMEOUT));
    let files: Vec<_> =
        files.filter_map(|file| std::future::ready(file.ok())).take(FILES_PER_PAGE).collect().await;
    let is_incomplete = (files.len() as u64) < count;
    (files, is_incomplete)
}

/// Streams up to `FILES_PER_PAGE + 1` files of each artifact. The first artifact's files start at the path
/// `from`. An artifact that cannot be listed yields one error.
fn list_files<'a>(
    queries: &'a RunQueries,
    api: &'a Api,
    all: Vec<ListedArtifact>,
    from: &'a str,
    deadline: Option<Instant>,
) -> BoxStream<'a, io::Result<ArtifactView>> {
    let each = stream::iter(all).enumerate().map(move |(at, artifact)| async move {
        let read = async {
            let files = open(queries, api, &artifact)
                .await?
                .files(if at == 0 { from } else { "" })
                .take(FILES_PER_PAGE + 1);
            files.map_ok(|file| conversions::artifact_view(&artifact, file)).try_collect::<Vec<_>>().await
        };
        match deadline {
            Some(deadline) => timeout_at(deadline, read).await?,
            None => read.await,
        }
    });
    each.buffered(MAX_CONCURRENT_READS).map_ok(|files| stream::iter(files).map(Ok)).try_flatten().boxed()
}

pub(crate) async fn open(queries: &RunQueries, api: &Api, artifact: &ListedArtifact) -> io::Result<Reader> {
    let opened = Reader::open(Arc::new(queries.storage(api)), artifact.contents.clone()).await;
    opened.map_err(|error| {
        let context = format!("cannot list the artifact {:?}", artifact.name);
        io::Error::new(error.kind(), with_context(context, error))
    })
}

/// Finds the artifact with this name among those of the attempt in the path.
async fn find_named(
    call: &Context<'_>,
    name: Option<String>,
) -> Result<(ListedArtifact, RunQueries), Problem> {
    let name = name.unwrap_or_default();
    let (attempt, queries) = call.path_attempt().await?;
    let found = queries.artifacts(attempt).into_iter().find(|artifact| artifact.name == name);
    Ok((found.ok_or_else(|| no_artifact(&name))?, queries))
}

pub(crate) fn no_artifact(name: &str) -> Problem {
    match name {
        "" => Problem::not_found("artifact", &"without a name; for an upload, add the parameter `name`"),
        name => Problem::not_found("artifact", &format!("named {name:?}")),
    }
}

endpoint!(ReadArtifactZip => read_artifact_zip);

async fn read_artifact_zip(call: &Call<'_, ReadArtifactZip>) -> Result<RawResponse, Problem> {
    let (artifact, queries) = find_named(call, call.params().name.text()).await?;
    serve_zip(&queries, call.api, &artifact).await
}

pub(super) async fn serve_zip(
    queries: &RunQueries,
    api: &Api,
    artifact: &ListedArtifact,
) -> Result<RawResponse, Problem> {
    let reader = open(queries, api, artifact).await.map_err(Problem::unreadable_output)?;
    let mut response = attachment(reader.zip().await.map_err(Problem::unreadable_output)?, "application/zip");
    set_header(&mut response, header::CONTENT_DISPOSITION, &disposition(&artifact.name, "zip"));
    Ok(RawResponse(response))
}

/// Builds the `Content-Disposition` of a file that is named after an artifact.
pub(super) fn disposition(name: &str, extension: &str) -> String {
    let plain = name.replace(|c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c), "_");
    let file = Some(plain.trim_start_matches('.')).filter(|file| !file.is_empty()).unwrap_or("artifact");
    let mut disposition = format!("attachment; filename=\"{file}.{extension}\"");
    if !name.is_ascii() {
        // Browsers prefer this form (RFC 6266).
        disposition +=
            &format!("; filename*=UTF-8''{}.{extension}", utf8_percent_encode(name, NON_ALPHANUMERIC));
    }
    disposition
}

endpoint!(ReadArtifact => read_artifact);

async fn read_artifact(call: &Call<'_, ReadArtifact>) -> Result<RawResponse, Problem> {
    let range = RangeRequest::from_request(call.request);
    let (artifact, queries) = find_named(call, call.params().name.text()).await?;
    serve_file(&queries, call.api, &artifact, call.request.path_values.get("path"), range).await
}

/// The headers `Range` and `If-Range`.
pub(crate) struct RangeRequest<'a> {
    bytes: &'a str,
    if_tag: Option<&'a str>,
}

impl<'a> RangeRequest<'a> {
    pub(crate) fn from_request(request: &'a Request) -> Option<Self> {
        Some(Self { bytes: request.header("range")?, if_tag: request.header("if-range") })
    }
}

pub(crate) async fn serve_file(
    queries: &RunQueries,
    api: &Api,
    artifact: &ListedArtifact,
    path: &str,
    range: Option<RangeRequest<'_>>,
) -> Result<RawResponse, Problem> {
    let reader = open(queries, api, artifact).await.map_err(Problem::unreadable_output)?;
    let file = reader.find(path).await.map_err(Problem::unreadable_output)?;
    let file = file.ok_or_else(|| Problem::not_found("artifact file", &path))?;
    let size = file.size;
    let tag = format!("\"{}\"", hex::encode(file.digest));
    let range = range.filter(|range| range.if_tag.is_none_or(|known| known == tag));
    let part = range.and_then(|range| parse_range(range.bytes, size));
    if part.as_ref().is_some_and(Range::is_empty) {
        let why = format!("the range is outside the file ({size} bytes)");
        let mut response = crate::response::problem(Problem::new(Code::RangeNotSatisfiable, why));
        set_header(&mut response, header::CONTENT_RANGE, &format!("bytes */{size}"));
        return Ok(RawResponse(response));
    }
    let Range { start, end } = part.clone().unwrap_or(0..size);
    let bytes = reader.read(&file, start..end).await.map_err(Problem::unreadable_output)?;
    let mut response = attachment(bytes, "application/octet-stream");
    set_header(&mut response, header::CONTENT_LENGTH, &(end - start).to_string());
    set_header(&mut response, header::ACCEPT_RANGES, "bytes");
    set_header(&mut response, header::ETAG, &tag);
    if part.is_some() {
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
        set_header(&mut response, header::CONTENT_RANGE, &format!("bytes {start}-{}/{size}", end - 1));
    }
    Ok(RawResponse(response))
}

/// Parses a `Range` header. Returns `None` unless it holds exactly one valid byte range; HTTP allows a server
/// to ignore the header.
fn parse_range(header: &str, size: u64) -> Option<Range<u64>> {
    let (_, range) = header.split_once('=').filter(|(unit, _)| unit.eq_ignore_ascii_case("bytes"))?;
    match range.trim().split_once('-')? {
        ("", length) => Some(size.saturating_sub(length.parse().ok()?)..size),
        (first, "") => Some(first.parse().ok()?..size),
        (first, last) => {
            let first: u64 = first.parse().ok()?;
            let last: u64 = last.parse().ok()?;
            (first <= last).then(|| first..size.min(last.saturating_add(1)))
        }
    }
}

/// Builds a download response with headers that prevent a browser from rendering what a job wrote.
fn attachment(bytes: ByteStream, content_type: &'static str) -> Response {
    let mut response = response::stream(bytes, content_type);
    set_header(&mut response, header::CONTENT_DISPOSITION, "attachment");
    set_header(&mut response, header::CONTENT_SECURITY_POLICY, "sandbox");
    response
}
