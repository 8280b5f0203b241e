//! Lists and serves artifacts.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use domain::AttemptId;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use storage::artifacts::Reader;
use storage::artifacts::catalog::{self, Listed};
use storage::blobs::ByteStream;
use tokio::time::{Instant, timeout_at};
use warp::Reply as _;
use warp::http::{HeaderName, HeaderValue, StatusCode, header};
use warp::reply::Response;

use super::dto::{ArtifactView, RunArtifactView};
use super::jobs::find;
use super::page::Page;
use super::problem::{Code, Problem};
use super::request::Request;
use super::routes::Api;
use super::{Answer, json, runs, unavailable};

/// Files in a page. Programs for release 0.1 expect 1,000 files and all step summaries in one.
const PAGE: usize = 2000;
/// How long the view of an attempt waits for its lists of files.
const VIEW_TIMEOUT: Duration = Duration::from_secs(2);
/// Manifests that one request reads at the same time.
const AT_ONCE: usize = 8;

pub(super) async fn of_run(api: &Api, request: &Request) -> Answer {
    let run = runs::named(api, request).await?;
    runs::known(api, run).await?;
    let state = api.store.state();
    let all = catalog::last_attempts(&state, run).flat_map(|attempt| catalog::of_attempt(&state, attempt));
    let all = all.filter(|one| one.name.is_empty()).chain(catalog::of_run(&state, run, []).into_values());
    json(
        StatusCode::OK,
        &Page { items: all.map(|one| RunArtifactView::of(&state, one)).collect(), next: None },
    )
}

pub(super) async fn files(api: &Api, request: &Request) -> Answer {
    let (name, cursor) = (request.param::<String>("name")?, request.param::<String>("cursor")?);
    let invalid = || Problem::invalid("cursor", "expected the value of `next` in the previous page");
    let cursor = cursor.as_deref().map(|cursor| cursor.split_once('/').ok_or_else(invalid)).transpose()?;
    let mut all = catalog::of_attempt(&api.store.state(), find(api, request)?.0);
    all.retain(|one| name.as_ref().is_none_or(|name| *name == one.name));
    if let Some((name, _)) = cursor {
        all.drain(..all.iter().position(|one| one.name == name).ok_or_else(|| no_artifact(name))?);
    }
    let files = list(api, all, cursor.map_or("", |(_, path)| path), None);
    let mut items: Vec<_> = files.take(PAGE + 1).try_collect().await.map_err(unavailable)?;
    let next = items.get(PAGE).map(|file| format!("{}/{}", file.name, file.path));
    items.truncate(PAGE);
    json(StatusCode::OK, &Page { items, next })
}

/// The first files of an attempt that can be listed in time, and whether it has others.
pub(super) async fn first_files(api: &Api, attempt: AttemptId) -> (Vec<ArtifactView>, bool) {
    let all = catalog::of_attempt(&api.store.state(), attempt);
    let count: u64 = all.iter().map(|one| one.contents.totals().0).sum();
    let files = list(api, all, "", Some(Instant::now() + VIEW_TIMEOUT));
    let files: Vec<_> = files.filter_map(|file| std::future::ready(file.ok())).take(PAGE).collect().await;
    let is_incomplete = (files.len() as u64) < count;
    (files, is_incomplete)
}

/// Lists a page and one file more of each artifact, the first from this path on. An artifact that cannot be
/// listed gives one error.
fn list<'a>(
    api: &'a Api,
    all: Vec<Listed>,
    from: &'a str,
    deadline: Option<Instant>,
) -> BoxStream<'a, io::Result<ArtifactView>> {
    let each = stream::iter(all).enumerate().map(move |(at, one)| async move {
        let read = async {
            let files = open(api, &one).await?.files(if at == 0 { from } else { "" }).take(PAGE + 1);
            files.map_ok(|file| ArtifactView::of(&one, file)).try_collect::<Vec<_>>().await
        };
        match deadline {
            Some(deadline) => timeout_at(deadline, read).await?,
            None => read.await,
        }
    });
    each.buffered(AT_ONCE).map_ok(|files| stream::iter(files).map(Ok)).try_flatten().boxed()
}

async fn open(api: &Api, one: &Listed) -> io::Result<Reader> {
    let opened = Reader::open(Arc::new(api.storage.clone()), one.contents.clone()).await;
    opened.map_err(|e| io::Error::new(e.kind(), format!("cannot list the artifact {:?}: {e}", one.name)))
}

/// Opens the artifact that a request names.
async fn named(api: &Api, request: &Request) -> Result<(String, Reader), Problem> {
    let name = request.param::<String>("name")?.unwrap_or_default();
    let all = catalog::of_attempt(&api.store.state(), find(api, request)?.0);
    let one = all.iter().find(|one| one.name == name).ok_or_else(|| no_artifact(&name))?;
    Ok((name, open(api, one).await.map_err(unavailable)?))
}

fn no_artifact(name: &str) -> Problem {
    match name {
        "" => Problem::not_found("artifact", &"without a name; for an upload, add the parameter `name`"),
        name => Problem::not_found("artifact", &format!("named {name:?}")),
    }
}

pub(super) async fn zip(api: &Api, request: &Request) -> Answer {
    let (name, reader) = named(api, request).await?;
    let mut response = attachment(reader.zip().await.map_err(unavailable)?, "application/zip");
    let plain = name.replace(|c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c), "_");
    let file = Some(plain.trim_start_matches('.')).filter(|file| !file.is_empty()).unwrap_or("artifact");
    set(&mut response, header::CONTENT_DISPOSITION, &format!("attachment; filename=\"{file}.zip\""));
    Ok(response)
}

pub(super) async fn file(api: &Api, request: &Request) -> Answer {
    let (path, (_, reader)) = (request.captured.get("path"), named(api, request).await?);
    let file = reader.find(path).await.map_err(unavailable)?;
    let file = file.ok_or_else(|| Problem::not_found("artifact", &path))?;
    let (size, tag) = (file.size, format!("\"{}\"", hex::encode(file.digest)));
    let is_unchanged = request.header("if-range").is_none_or(|known| known == tag);
    let part = request.header("range").filter(|_| is_unchanged).and_then(|text| range(text, size));
    if part.as_ref().is_some_and(Range::is_empty) {
        let why = format!("the range is outside the file ({size} bytes)");
        let mut response = Problem::new(Code::RangeNotSatisfiable, why).into_response();
        set(&mut response, header::CONTENT_RANGE, &format!("bytes */{size}"));
        return Ok(response);
    }
    let Range { start, end } = part.clone().unwrap_or(0..size);
    let bytes = reader.read(&file, start..end).await.map_err(unavailable)?;
    let mut response = attachment(bytes, "application/octet-stream");
    set(&mut response, header::CONTENT_LENGTH, &(end - start).to_string());
    set(&mut response, header::ACCEPT_RANGES, "bytes");
    set(&mut response, header::ETAG, &tag);
    if part.is_some() {
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
        set(&mut response, header::CONTENT_RANGE, &format!("bytes {start}-{}/{size}", end - 1));
    }
    Ok(response)
}

/// The part of a file that a `Range` header asks for. None unless it has one valid range of bytes: HTTP lets a
/// server ignore the header.
fn range(header: &str, size: u64) -> Option<Range<u64>> {
    let (_, range) = header.split_once('=').filter(|(unit, _)| unit.eq_ignore_ascii_case("bytes"))?;
    match range.trim().split_once('-')? {
        ("", length) => Some(size.saturating_sub(length.parse().ok()?)..size),
        (first, "") => Some(first.parse().ok()?..size),
        (first, last) => {
            let (first, last): (u64, u64) = (first.parse().ok()?, last.parse().ok()?);
            (first <= last).then(|| first..size.min(last.saturating_add(1)))
        }
    }
}

/// A browser must never render what a job wrote.
fn attachment(bytes: ByteStream, content_type: &str) -> Response {
    let mut response = warp::reply::stream(super::shareable(bytes)).into_response();
    set(&mut response, header::CONTENT_TYPE, content_type);
    set(&mut response, header::CONTENT_DISPOSITION, "attachment");
    set(&mut response, header::CONTENT_SECURITY_POLICY, "sandbox");
    response
}

fn set(response: &mut Response, name: HeaderName, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        response.headers_mut().insert(name, value);
    }
}
