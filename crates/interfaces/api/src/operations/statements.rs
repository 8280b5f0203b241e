//! Serves the statements about artifacts and their keys, and finds them by the digest of a file.

use std::cmp::Reverse;
use std::io;
use std::time::Duration;

use clock::now;
use domain::{AttemptId, Digest};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use provenance::IndexEntry;
use provenance::index::Index;
use warp::http::{StatusCode, header};

use super::artifacts::disposition;
use crate::call::Call;
use crate::context::Context;
use crate::conversions;
use crate::dto::{FileOriginView, ProvenanceKeyView, parse_sha256};
use crate::endpoint::{RawResponse, endpoint};
use crate::page::{Page, PageRequest};
use crate::problem::{Code, Problem};
use crate::query::{Queries, RunQueries};
use crate::request::Request;
use crate::response::{self, set_header};
use crate::services::Api;
pub use api_model::operations::statements::{
    FindFile, GetStatement, ListProvenanceKeys, RotateProvenanceKey,
};

/// How long a request waits for the statements of jobs that have just ended.
const SIGNING_TIMEOUT: Duration = Duration::from_secs(5);

/// Waits until these attempts are signed, so that whoever has seen a job end finds its statements. Returns false if
/// the time runs out.
async fn wait_for_signing(api: &Api, is_awaited: impl Fn(AttemptId) -> bool) -> bool {
    let mut applied = api.store.applied();
    let pending = || Vec::from_iter(api.queries(None).unsigned().filter(|id| is_awaited(*id)));
    let awaited = pending();
    let signed = async {
        while pending().iter().any(|id| awaited.binary_search(id).is_ok()) && applied.changed().await.is_ok()
        {
        }
    };
    tokio::time::timeout(SIGNING_TIMEOUT, signed).await.is_ok()
}

/// Searches again if the leader has merged segments meanwhile, because their blobs may be gone.
async fn search<'a, T>(
    call: &'a Context<'_>,
    key: Digest,
    find: impl Fn(Index<'a>, Queries) -> BoxFuture<'a, io::Result<T>>,
) -> Result<T, Problem> {
    let current_segments = || call.api.queries(None).statement_segments();
    loop {
        // A later state may no longer hide a deleted statement that these segments have.
        let queries = call.queries();
        let segments = current_segments();
        let found = find(Index::for_key(&call.api.storage, segments.clone(), key).await, queries).await;
        if found.is_ok() || current_segments().starts_with(&segments) {
            return found.map_err(|error| {
                Problem::new(Code::OutputUnavailable, format!("cannot read all statements: {error}"))
            });
        }
    }
}

endpoint!(ListProvenanceKeys => list_keys, without_token);

async fn list_keys(api: &Api, _: &mut Request) -> Result<Page<ProvenanceKeyView>, Problem> {
    if api.queries(None).provenance_keys().is_empty() {
        wait_for_signing(api, |_| true).await;
    }
    Ok(Page::complete(api.queries(None).provenance_keys()))
}

endpoint!(RotateProvenanceKey => rotate_key);

async fn rotate_key(call: &Call<'_, RotateProvenanceKey>) -> Result<ProvenanceKeyView, Problem> {
    call.api.check_can_seal()?;
    let key = provenance::signer::new_key(&call.api.vault, now())
        .map_err(|error| Problem::new(Code::Conflict, error.to_string()))?;
    let view = ProvenanceKeyView::from(&key);
    call.commit(state_machine::RotateProvenanceKey(key).into()).await.map(|()| view)
}

endpoint!(FindFile => find_file);

async fn find_file(call: &Call<'_, FindFile>) -> Result<Page<FileOriginView>, Problem> {
    let digest = parse_sha256(call.request.path_values.get("sha256"));
    let digest = digest.ok_or_else(|| Problem::invalid("sha256", "expected 64 hexadecimal digits"))?;
    let params = call.params();
    let PageRequest::<String> { limit, cursor } = PageRequest::parse(&params.limit, &params.cursor)?;
    let after = cursor.as_deref().map(parse_cursor).transpose()?;
    let find = || {
        search(call, digest, |index, queries| {
            let is_wanted =
                move |one: &IndexEntry| queries.shows_statement(one) && Some(one.position()) > after;
            async move { index.find_file(digest, limit + 1, is_wanted).await }.boxed()
        })
    };
    let unsigned = Vec::from_iter(call.queries().unsigned());
    let mut found = find().await?;
    if found.is_empty() && !unsigned.is_empty() {
        wait_for_signing(call.api, |id| unsigned.binary_search(&id).is_ok()).await;
        found = find().await?;
    }
    let views = found.into_iter().map(|(entry, summary)| conversions::file_origin_view(entry, summary));
    Ok(Page::take(limit, views.map(|view| (format!("{}:{}", view.attempt, view.artifact), view))))
}

fn parse_cursor(text: &str) -> Result<(Reverse<AttemptId>, &str), Problem> {
    let position =
        text.split_once(':').and_then(|(attempt, name)| Some((Reverse(attempt.parse().ok()?), name)));
    position.ok_or_else(|| Problem::invalid("cursor", "expected the value of `next` in the previous page"))
}

endpoint!(GetStatement => get_statement);

async fn get_statement(call: &Call<'_, GetStatement>) -> Result<RawResponse, Problem> {
    let (job, queries) = call.path_job().await?;
    let attempt = AttemptId { job, number: call.request.path_param("number")? };
    let queries = queries
        .runs(call.api)
        .find_catching_up(job.run.into(), |queries| has_ended(queries, attempt))
        .await?;
    statement(call, &queries, attempt, &call.params().name.text().unwrap_or_default()).await
}

fn has_ended(queries: &RunQueries, id: AttemptId) -> bool {
    queries.attempt(id).is_some_and(|attempt| attempt.outcome.is_some())
}

pub(super) async fn statement(
    call: &Context<'_>,
    queries: &RunQueries,
    asked: AttemptId,
    name: &str,
) -> Result<RawResponse, Problem> {
    let attempt = queries.original_attempt(asked);
    if has_ended(queries, asked) && !wait_for_signing(call.api, |id| id == attempt).await {
        return Err(Problem::new(
            Code::Unavailable,
            "the statement is not signed yet; try again, or see `troupe health`",
        ));
    }
    let found = search(call, provenance::artifact_key(attempt, name), |index, queries| {
        async move { index.find_statement(attempt, name, |one| queries.shows_statement(one)).await }.boxed()
    });
    let envelope = found.await?.ok_or_else(|| {
        let why = queries.why_unsigned(asked).unwrap_or("check the artifact's name");
        Problem::new(
            Code::NotFound,
            format!("found no statement about the artifact {name:?} of {asked}: {why}"),
        )
    })?;
    let mut response = response::json(StatusCode::OK, &envelope)?;
    set_header(&mut response, header::CONTENT_DISPOSITION, &disposition(name, "intoto.jsonl"));
    Ok(RawResponse(response))
}
