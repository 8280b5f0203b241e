//! The artifact service that `@actions/artifact` calls, using Twirp with JSON. A job can access only its own
//! run's artifacts, whatever ids it sends.

mod content;

use std::collections::BTreeMap;
use std::sync::Arc;

use chrono::{DateTime, Utc};
use cluster_state::JobView;
use domain::{ArtifactEntry, AttemptId, Material, Refusal, RunId};
use futures::{StreamExt, TryStreamExt, stream};
use http::header::CONTENT_DISPOSITION;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use replication::IndexError;
use serde::Deserialize;
use serde_json::{Value, json};
use state_machine::{DeleteArtifact, PutArtifact};
use storage::artifacts::named::check_name;
use storage::artifacts::stream_zip;
use tokio::sync::Semaphore;
use traced::blocking;

use crate::error::Error;
use crate::request::{Int64, Request};
use crate::response::{self, Response};
use crate::uploads::{Purpose, Upload, Uploads};
use crate::{Job, blocks};

pub(crate) use content::limit;

pub(crate) const SERVICE: &str = "github.actions.results.api.v1.ArtifactService";
const ZIP: &str = "application/zip";

/// Limits how many artifacts the node packs at once, because packing keeps a zip's file list in memory.
static PACKING: Semaphore = Semaphore::const_new(4);

#[derive(Deserialize)]
struct CreateRequest {
    name: String,
    #[serde(alias = "expiresAt")]
    expires_at: Option<String>,
    #[serde(alias = "mimeType")]
    mime_type: Option<String>,
}

#[derive(Deserialize)]
struct FinalizeRequest {
    name: String,
    size: Option<Int64>,
    hash: Option<String>,
}

#[derive(Deserialize)]
struct ListRequest {
    #[serde(alias = "nameFilter")]
    name_filter: Option<String>,
    #[serde(alias = "idFilter")]
    id_filter: Option<Int64>,
}

#[derive(Deserialize)]
struct NameRequest {
    name: String,
}

pub(crate) async fn call(
    job: &Arc<Job>,
    uploads: &Uploads,
    call: &str,
    request: &mut Request,
) -> Result<Response, Error> {
    let answer = match call {
        "CreateArtifact" => create(job, uploads, request.json().await?).await?,
        "FinalizeArtifact" => finalize(job, uploads, request.json().await?).await?,
        "ListArtifacts" => list(job, &request.json().await?),
        "GetSignedArtifactURL" => download_url(job, &request.json().await?)?,
        "DeleteArtifact" => delete(job, request.json().await?).await?,
        _ => return Err(Error::NoRoute),
    };
    Ok(response::json(&answer))
}

fn downloadable<'a>(state: &'a JobView, job: &Job) -> BTreeMap<&'a str, (AttemptId, &'a ArtifactEntry)> {
    let run = job.attempt.job.run;
    state.rebuild_inputs(run).into_iter().chain(state.artifacts_of_run(run)).collect()
}

fn find(job: &Job, name: &str) -> Result<ArtifactEntry, Error> {
    let found = downloadable(&job.state(), job).get(name).map(|(_, entry)| **entry);
    found.ok_or_else(|| Error::NotFound(format!("the artifact {name:?} in this run")))
}

fn find_upload(uploads: &Uploads, wanted: &str) -> Option<Arc<Upload>> {
    uploads.find(|purpose| matches!(purpose, Purpose::Artifact { name, .. } if name == wanted))
}

async fn create(
    job: &Job,
    uploads: &Uploads,
    CreateRequest { name, expires_at, mime_type }: CreateRequest,
) -> Result<Value, Error> {
    check_name(&name)?;
    if job.state().artifacts_of_run(job.attempt.job.run).contains_key(name.as_str()) {
        return Err(Error::Exists(format!("the artifact {name:?} of this run")));
    }
    let retention_days = expires_at.as_deref().map(days_until).transpose()?;
    content::quota_watcher(job)(1)?;
    job.check_disk_space(0).await?;
    if let Some(abandoned) = find_upload(uploads, &name) {
        uploads.remove(&abandoned).await;
    }
    let is_zip = mime_type.is_none_or(|kind| kind == ZIP);
    let id = uploads.begin(Purpose::Artifact { name, retention_days, is_zip }).await?;
    Ok(json!({ "ok": true, "signed_upload_url": job.access.signed_url(&format!("uploads/{id}")) }))
}

/// Converts an expiry time to a retention in days, at least 1. Rounds to the nearest day, because the client
/// computed the time slightly earlier and in its local time zone.
fn days_until(time: &str) -> Result<u32, Error> {
    let end = DateTime::parse_from_rfc3339(time)
        .map_err(|error| Error::Invalid(format!("expires_at {time:?}: {error}")))?;
    let days = ((end.to_utc() - Utc::now()).num_hours() + 12) / 24;
    Ok(u32::try_from(days.max(1)).unwrap_or(u32::MAX))
}

/// Verifies and stores an uploaded artifact. Idempotent: a retry gets the same response.
async fn finalize(
    job: &Arc<Job>,
    uploads: &Uploads,
    FinalizeRequest { name, size, hash }: FinalizeRequest,
) -> Result<Value, Error> {
    if let Some(upload) = find_upload(uploads, &name)
        && let Purpose::Artifact { retention_days, is_zip, .. } = upload.purpose
    {
        let task_job = Arc::clone(job);
        let task_upload = Arc::clone(&upload);
        let file_name = (!is_zip).then(|| name.clone());
        let pack = move || {
            let file = blocks::open_verified(&task_upload, size.map(|size| size.0), hash.as_deref())?;
            content::pack(&task_job, file, file_name.as_deref())
        };
        let store = async {
            let permit = PACKING.acquire().await;
            let packed = blocking(move || {
                let _permit = permit;
                Ok(pack())
            });
            let artifact = PutArtifact {
                attempt: job.attempt,
                fence: job.fence,
                node: job.storage.parts().node,
                name: name.as_str().into(),
                upload: upload.id,
                pack: Box::new(packed.await??),
                // To overwrite an artifact, the client deletes the old one first.
                overwrite: false,
                retention_days,
                quota: job.limits.artifacts_quota,
            };
            Ok(job.storage.add_artifact(artifact).await?)
        };
        uploads.complete(&upload, store).await?;
    }
    let id = job.state().artifacts().get(&(job.attempt, name.as_str().into())).map(|entry| entry.id);
    let id = id.ok_or_else(|| Error::NotFound(format!("an upload of the artifact {name:?}")))?;
    Ok(json!({ "ok": true, "artifact_id": id.to_string() }))
}

/// Lists the run's artifacts. Omits their digests: a download is a rebuilt zip, so the client's digest check
/// would fail.
fn list(job: &Job, ListRequest { name_filter, id_filter }: &ListRequest) -> Value {
    let state = job.state();
    let mut artifacts = Vec::new();
    for (name, (attempt, entry)) in downloadable(&state, job) {
        // A rollback lists only what the job has downloaded then. Asking for another one fails at its download.
        let is_hidden = name_filter.is_none()
            && id_filter.is_none()
            && state.is_unrecorded_download(job.attempt.job, &Material::artifact(name, attempt.job, entry));
        if !is_hidden
            && name_filter.as_ref().is_none_or(|wanted| wanted == name)
            && id_filter.is_none_or(|id| id.0 == entry.id)
        {
            artifacts.push(json!({
                "workflow_run_backend_id": attempt.job.run.to_string(),
                "workflow_job_run_backend_id": attempt.job.to_string(),
                "database_id": entry.id.to_string(),
                "name": name,
                "size": entry.pack.stored_bytes().to_string(),
                "created_at": response::rfc3339(entry.created_at),
            }));
        }
    }
    json!({ "artifacts": artifacts })
}

fn download_url(job: &Job, NameRequest { name }: &NameRequest) -> Result<Value, Error> {
    Ok(json!({ "signed_url": job.access.signed_url(&format!("artifacts/{}", find(job, name)?.id)) }))
}

async fn delete(job: &Job, NameRequest { name }: NameRequest) -> Result<Value, Error> {
    let id = find(job, &name)?.id;
    let node = job.storage.parts().node;
    let delete = DeleteArtifact { attempt: job.attempt, fence: job.fence, node, name: name.into() };
    match job.storage.propose_and_apply(delete.into()).await {
        // `NotFound` counts as success: a retried proposal finds the artifact already deleted.
        Ok(()) | Err(IndexError::Refused(Refusal::NotFound { .. })) => {
            Ok(json!({ "ok": true, "artifact_id": id.to_string() }))
        }
        Err(error) => Err(error.into()),
    }
}

pub(crate) async fn download(job: &Job, id: &str) -> Result<Response, Error> {
    let state = job.state();
    send(job, downloadable(&state, job), id).await
}

/// The caller has checked that the job may read the run.
pub(crate) async fn download_from_run(job: &Job, run: RunId, id: u64) -> Result<Response, Error> {
    let state = job.state();
    send(job, state.artifacts_of_run(run), &id.to_string()).await
}

async fn send(
    job: &Job,
    all: BTreeMap<&str, (AttemptId, &ArtifactEntry)>,
    id: &str,
) -> Result<Response, Error> {
    let found = all
        .into_iter()
        .find_map(|(name, (by, entry))| (id.parse() == Ok(entry.id)).then(|| (name.to_owned(), by, *entry)));
    let (name, by, entry) =
        found.ok_or_else(|| Error::NotFound(format!("the artifact {id:?} in this run")))?;
    let material = Material::artifact(&name, by.job, &entry);
    let run = job.attempt.job.run;
    let checked = job
        .state()
        .check_download(job.attempt.job, &material)
        .and_then(|()| Ok(job.state().check_rollback_artifacts(run, by.job.run)?));
    checked.map_err(|lost| Error::Refused(lost.to_string()))?;

    let influences = job.state().influences_of_artifact(run, by);
    job.storage.add_influences(job.attempt, job.fence, influences).await?;
    job.materials.add(material).await?;
    let mut zip = stream_zip(Arc::new(job.storage.clone()), entry.pack);
    // Read the first chunk before responding, so that an unreadable artifact gives an error status.
    let first = zip.try_next().await?;
    let response = response::stream(ZIP, stream::iter(first.map(Ok)).chain(zip).boxed());
    let file = format!("attachment; filename*=UTF-8''{}.zip", utf8_percent_encode(&name, NON_ALPHANUMERIC));
    Ok(response::with_header(response, CONTENT_DISPOSITION, &file))
}
