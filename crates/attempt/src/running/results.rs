//! Stores the artifacts and step summaries of an attempt that has ended, and closes its log.

use std::sync::Arc;

use domain::{Artifact, Outcome};
use expansion::traced::blocking;
use storage::artifacts::named::SUMMARY;
use storage::artifacts::{Selection, View};

use super::attempt::Life;
use crate::builtin::artifacts::{self, Upload, UploadError};
use crate::steps::log_pump::Left;
use crate::work::Finished;

/// Stores artifacts and closes the log.
pub(super) async fn store(mut running: Life, mut outcome: Outcome, mut reason: String) -> Finished {
    let mut kept = Vec::new();
    if outcome != Outcome::Lost && !running.given.spec.artifacts.is_empty() && running.directories.begun() {
        match store_artifacts(&mut running).await {
            Ok(artifacts) => kept = artifacts,
            Err(error) => {
                let (instead, why) = (error.outcome(), running.tap.masked(&error.to_string()));
                running.tap.say(0, &why).await;
                if outcome == Outcome::Succeeded {
                    (outcome, reason) = (instead, why);
                }
            }
        }
    }
    kept.extend(running.uploaded());
    kept.extend(store_summaries(&mut running).await);
    let end = running.tap.lead().and_then(|lead| lead.end.as_ref());
    let outputs = end.map(|end| end.outputs.clone()).unwrap_or_default();
    let Left { steps, log_bytes, annotations } = running.tap.close(outcome).await;
    Finished { outcome, reason, steps, artifacts: kept, log_bytes, outputs, annotations }
}

/// Stores the files of `x-troupe.artifacts`. Returns those that the report must list.
async fn store_artifacts(running: &mut Life) -> Result<Vec<Artifact>, UploadError> {
    let upload = Upload {
        parts: Arc::clone(&running.parts),
        attempt: running.task.attempt,
        fence: running.task.fence,
        name: String::new(),
        number: 0,
        overwrite: true,
        retention_days: None,
        earlier: running.uploaded(),
    };
    if upload.added().is_some() {
        return Ok(Vec::new());
    }
    let (layout, spec) = (
        artifacts::layout(&running.parts, &running.directories, &running.given.workspace),
        Arc::clone(&running.given.spec),
    );
    let limits = running.parts.artifact_limits();
    let select = move || Selection::of_patterns(View::open(layout, None)?, &spec.artifacts, limits);
    let (warnings, contents) = upload.store(select.clone()).await?;
    for warning in warnings {
        let line = running.tap.masked(&format!("warning: artifacts: {warning}"));
        running.tap.say(0, &line).await;
    }
    let Some(contents) = contents else { return Ok(Vec::new()) };
    let added = running.task.kill.run_until_cancelled(upload.add(contents)).await;
    match added.unwrap_or(Err(UploadError::NoLease)) {
        // The report is stored until the cluster is back, so loose files save the job from running again.
        Err(error) if error.outcome() == Outcome::Lost => upload.store_loose(select).await.or(Err(error)),
        added => added,
    }
}

/// Stores the step summaries as an artifact.
async fn store_summaries(running: &mut Life) -> Vec<Artifact> {
    let (summaries, blobs) = (running.tap.summaries(), running.parts.blobs.clone());
    if summaries.is_empty() {
        return Vec::new();
    }
    let texts: Vec<_> = summaries
        .into_iter()
        .map(|(step, text)| (step, running.tap.masked(&String::from_utf8_lossy(&text))))
        .collect();
    let stored = blocking(move || {
        let store = |(step, text): (u16, String)| {
            let domain::Blob { size, digest } = blobs.put(text.as_bytes())?;
            let (path, name) = (format!("step-{}.md", step + 1), SUMMARY.to_owned());
            Ok::<_, std::io::Error>(Artifact { path, name, size, digest })
        };
        texts.into_iter().map(store).collect::<Result<Vec<_>, _>>()
    })
    .await;
    stored.unwrap_or_else(|error| {
        tracing::warn!(attempt = %running.task.attempt, %error, "cannot store step summaries");
        Vec::new()
    })
}
