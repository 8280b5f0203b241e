//! Stores the artifacts, step summaries and test results of an attempt that has ended, and closes its log.

use std::sync::Arc;

use domain::{Artifact, Outcome, StoredNetworkRecord};
use sha2::{Digest as _, Sha256};
use storage::artifacts::Selection;
use traced::blocking;

use super::{annotate, failure_excerpt, lack_search, materials, test_results};
use crate::attempt_state::RunningAttempt;
use crate::attempt_state::network_watch::NetworkReport;
use crate::builtin::artifacts::Upload;
use crate::builtin::error::UploadError;
use crate::steps::log_pump::LogSummary;
use crate::steps::outcome::Conclusion;
use crate::work::AttemptResult;

/// Stores artifacts and closes the log.
pub(super) async fn store(mut running: RunningAttempt, mut conclusion: Conclusion) -> AttemptResult {
    let network = finish_network(&mut running, &mut conclusion).await;
    let Conclusion { mut outcome, mut reason, was_oom_killed } = conclusion;
    let mut stored = Vec::new();
    let mut has_other_trouble = was_oom_killed;
    if outcome != Outcome::Lost
        && running.has_files
        && !running.inputs.spec.artifacts.is_empty()
        && running.directories.init_has_started()
    {
        match store_artifacts(&mut running).await {
            Ok(artifacts) => stored = artifacts,
            Err(error) => {
                has_other_trouble = true;
                let instead = error.outcome();
                let why = running.log.masked(&error.to_string());
                running.log.write_message(0, &why).await;
                if outcome == Outcome::Succeeded {
                    outcome = instead;
                    reason = why;
                }
            }
        }
    }
    stored.extend(running.uploaded());
    stored.extend(store_summaries(&mut running).await);
    let end = running.log.driver().and_then(|driver| driver.end.as_ref());
    let outputs = end.map(|end| end.outputs.clone()).unwrap_or_default();
    let has_tests = running.has_files && outcome != Outcome::Lost && !running.inputs.is_builder;
    let test_results::Reports { mut tally, gaps, flaws } =
        if has_tests { test_results::read_reports(&mut running, outcome).await } else { Default::default() };
    let lacks_reports = !gaps.is_empty();
    has_other_trouble |= lacks_reports;
    let mut warnings =
        Vec::from_iter(gaps.iter().chain(&flaws).map(|warning| (0, running.log.masked(warning))));
    if outcome == Outcome::Failed
        && let Some(remedy) = write_remedy(&mut running).await
    {
        warnings.insert(0, remedy);
    }
    warnings.splice(..0, network.warnings);
    let mut details = running.log.driver().map(|driver| running.stopwatch.finish(&running.inputs, driver));
    if let Some(details) = &mut details {
        details.materials = materials::collect(&running).await;
        details.rebuild = materials::rebuild_id(&running);
        *details.resources = super::resource_use::collect(&running, was_oom_killed).await;
        *details.layers = *running.layer_use.lock();
        let is_readable = running.node.replica.view().release().has(domain::Capability::ReclaimedMemory);
        if let Some(containers) =
            running.machine.containers().filter(|_| outcome == Outcome::Lost && is_readable)
        {
            *details.reclaimed_memory_mib = containers.reclaimed_memory_mib().unwrap_or(0);
        }
        if let Some(record) = network.record {
            let stored = StoredNetworkRecord::pack(record, |text| Sha256::digest(text).into());
            *details.network = Some(Box::new(stored));
        }
    }
    let RunningAttempt { log, node, task, inputs, .. } = running;
    let LogSummary { steps, log_bytes, mut annotations } = log.close(outcome).await;
    for (step, warning) in warnings {
        annotate(&mut annotations, step, warning);
    }
    if has_tests && outcome.is_failure() {
        let add = test_results::add_log(&mut tally, &node, task.attempt, &inputs.spec, &steps);
        if let Some(Err(error)) = task.kill.run_until_cancelled(add).await {
            tracing::warn!(attempt = %task.attempt, %error, "cannot search a log for failed tests");
        }
        if let Some(details) = &mut details {
            let read = Box::pin(failure_excerpt::read_output(&node, task.attempt, &inputs.spec, &steps));
            let output = task.kill.run_until_cancelled(read).await.and_then(|output| {
                output.inspect_err(|error| tracing::warn!(%error, "cannot read the errors of a log")).ok()
            });
            *details.failure = failure_excerpt::excerpt(&tally.texts(), &output.unwrap_or_default());
        }
    }
    if outcome.is_failure() && tally.lists_failures() {
        let compare = Box::pin(test_results::compare_with_change(&mut tally, &node, &inputs));
        has_other_trouble |= task.kill.run_until_cancelled(compare).await != Some(true);
    }
    let fingerprints = tally.fingerprints(&steps, has_other_trouble);
    if let Some((details, (mut summary, results))) = details.as_mut().zip(tally.finish()) {
        *summary.fingerprints = fingerprints;
        *summary.is_partial = lacks_reports && summary.is_from_reports;
        details.tests = Some(summary);
        match test_results::store(&node, results).await {
            Ok(file) => stored.push(file),
            Err(error) => annotate(&mut annotations, 0, format!("cannot store the test results: {error}")),
        }
    }
    AttemptResult { outcome, reason, steps, artifacts: stored, log_bytes, outputs, annotations, details }
}

async fn finish_network(running: &mut RunningAttempt, conclusion: &mut Conclusion) -> NetworkReport {
    let outcome_of = |step: usize| running.log.driver()?.progress.steps.get(step)?.outcome;
    let failed = domain::decisive_step(&running.inputs.spec.steps, outcome_of).map(|step| step as u16);
    Box::pin(std::mem::take(&mut running.network).finish(&mut running.log, conclusion, failed)).await
}

/// Adds a hint to the log if it shows what the job lacked. Returns the step and the hint.
async fn write_remedy(running: &mut RunningAttempt) -> Option<(u16, String)> {
    let found = running.task.kill.run_until_cancelled(lack_search::find_remedy(running)).await?;
    let (step, remedy) = found
        .inspect_err(|error| tracing::warn!(%error, "cannot search a log for what its job lacked"))
        .ok()??;
    running.log.write_message(step, &format!("hint: {remedy}")).await;
    Some((step, remedy))
}

/// Stores the files named in `x-troupe.artifacts`. Returns any loose files, which the report must list.
async fn store_artifacts(running: &mut RunningAttempt) -> Result<Vec<Artifact>, UploadError> {
    let upload = Upload {
        node: Arc::clone(&running.node),
        attempt: running.task.attempt,
        fence: running.task.fence,
        name: String::new(),
        number: 0,
        overwrite: true,
        retention_days: None,
        earlier_files: running.uploaded(),
    };
    if upload.indexed_entry().is_some() {
        return Ok(Vec::new());
    }
    let files = Arc::clone(&running.files);
    let spec = Arc::clone(&running.inputs.spec);
    let limits = running.node.artifact_limits();
    let select = move || Selection::from_patterns(files.open_after_job()?, &spec.artifacts, limits);
    let (warnings, pack) = upload.store(select.clone()).await?;
    for warning in warnings {
        let line = running.log.masked(&format!("warning: artifacts: {warning}"));
        running.log.write_message(0, &line).await;
    }
    let Some(pack) = pack else { return Ok(Vec::new()) };
    let added = running.task.kill.run_until_cancelled(upload.add_to_index(pack)).await;
    match added.unwrap_or(Err(UploadError::NoLease)) {
        // Fall back to loose files. They are listed in the report, which is retried until the cluster is
        // back, so the job need not run again.
        Err(error) if error.outcome() == Outcome::Lost => upload.store_loose(select).await.or(Err(error)),
        added => added.map(|()| Vec::new()),
    }
}

/// Stores the step summaries as an artifact.
async fn store_summaries(running: &mut RunningAttempt) -> Vec<Artifact> {
    let summaries = running.log.take_summaries();
    let blobs = running.node.blobs.clone();
    if summaries.is_empty() {
        return Vec::new();
    }
    let texts: Vec<_> = summaries
        .into_iter()
        .map(|(step, text)| (step, running.log.masked(&String::from_utf8_lossy(&text))))
        .collect();
    let stored = blocking(move || {
        let store = |(step, text): (u16, String)| {
            let domain::Blob { size, digest } = blobs.put(text.as_bytes())?;
            let path = format!("step-{}.md", step + 1);
            let name = domain::STEP_SUMMARY.to_owned();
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
