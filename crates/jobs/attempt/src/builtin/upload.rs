//! The built-in `actions/upload-artifact`.

use std::collections::BTreeMap;
use std::sync::Arc;

use domain::BuiltinAction;
use storage::artifacts::catalog::ListedArtifact;
use storage::artifacts::{Error, Selection, named};
use tokio_util::sync::CancellationToken;
use traced::spawn_blocking;

use super::artifacts::Upload;
use super::error::{InvalidInput, UploadError, UploadStepError};
use super::inputs::{check_inputs, parse_bool};
use crate::job_files::JobFiles;
use crate::machine::files::FilesError;
use crate::machine::step::{RawInputs, StepContext};
use crate::steps::results::BuiltinOutput;

/// The last version of the action in which a second upload with the same name adds files to the artifact.
pub(super) const LAST_APPENDING_VERSION: u16 = 3;

pub(super) async fn run(
    ctx: &StepContext,
    files: &Arc<JobFiles>,
    version: u16,
    with: &RawInputs,
) -> Result<BuiltinOutput, UploadStepError> {
    let inputs = check_inputs(ctx, BuiltinAction::UploadArtifact, with).await;
    let mut upload = Upload {
        node: Arc::clone(&ctx.node),
        attempt: ctx.attempt,
        fence: ctx.fence,
        name: if inputs.get("name").is_empty() { "artifact" } else { inputs.get("name") }.to_owned(),
        number: ctx.order.into(),
        overwrite: parse_bool("overwrite", inputs.get("overwrite"))?,
        retention_days: parse_retention(ctx, inputs.get("retention-days")).await,
        earlier_files: ctx.uploaded.clone(),
    };
    let hidden = parse_bool("include-hidden-files", inputs.get("include-hidden-files"))?;
    let paths = inputs.get("path");
    let if_none = inputs.get("if-no-files-found");
    if !matches!(if_none, "" | "warn" | "error" | "ignore") {
        return Err(InvalidInput {
            input: "if-no-files-found",
            expected: "warn, error or ignore",
            found: if_none.to_owned(),
        }
        .into());
    }
    let is_plain_file = !inputs.get("archive").is_empty() && !parse_bool("archive", inputs.get("archive"))?;
    let cancel = CancellationToken::new();
    let _stop_with_the_step = cancel.clone().drop_guard();
    let select = || file_selector(ctx, files, paths.to_owned(), hidden, is_plain_file, cancel.clone());
    if is_plain_file {
        let select = select().await?;
        let names =
            spawn_blocking(move || select().map(|found| Vec::from_iter(found.paths().map(str::to_owned))));
        // With `archive: false`, the artifact is named after its only file.
        match &names.await.map_err(UploadError::Panic)?.map_err(UploadError::Files)?[..] {
            [] => {}
            [only] => upload.name.clone_from(only),
            all => return Err(UploadStepError::SeveralFiles(all.len())),
        }
    }
    named::check_name(&upload.name).map_err(UploadError::Files)?;
    let part =
        Upload { name: named::part_name(&upload.name, ctx.attempt.job.index, ctx.order), ..upload.clone() };
    if let Some(added) = [&upload, &part].into_iter().find(|one| one.indexed_entry().is_some()) {
        return report_upload(ctx, added).await;
    }
    let stored = match store(ctx, &upload, select().await?).await {
        Err(UploadError::NameTaken { .. }) if version == LAST_APPENDING_VERSION => {
            upload = part;
            store(ctx, &upload, select().await?).await
        }
        stored => stored,
    };
    if stored? {
        return report_upload(ctx, &upload).await;
    }
    let no_files = UploadStepError::NoFiles(paths.to_owned());
    match if_none {
        "error" => return Err(no_files),
        "ignore" => ctx.output.write_line(&no_files.to_string()).await,
        _ => ctx.output.warn(&no_files.to_string()).await,
    }
    Ok(BuiltinOutput::default())
}

/// Stores and indexes the artifact. Returns false if no file was selected.
async fn store(
    ctx: &StepContext,
    upload: &Upload,
    select: impl FnOnce() -> Result<Selection, Error> + Send + 'static,
) -> Result<bool, UploadError> {
    let (warnings, pack) = upload.store(select).await?;
    for warning in warnings {
        ctx.output.warn(&warning).await;
    }
    let Some(pack) = pack else { return Ok(false) };
    upload.add_to_index(pack).await?;
    Ok(true)
}

/// Parses `retention-days`. An invalid value only causes a warning, because workflows written for release 0.1
/// may contain any value.
async fn parse_retention(ctx: &StepContext, days: &str) -> Option<u32> {
    let parsed = days.parse().ok();
    if parsed.is_none() && !days.is_empty() {
        let why = format!("retention-days: expected a whole number, found {days:?}");
        ctx.output.warn(&format!("{why}; the artifact is kept as long as its run")).await;
    }
    parsed.filter(|days| *days > 0)
}

/// Returns a blocking closure that selects the files to upload.
async fn file_selector(
    ctx: &StepContext,
    files: &Arc<JobFiles>,
    paths: String,
    hidden: bool,
    is_plain_file: bool,
    cancel: CancellationToken,
) -> Result<impl FnOnce() -> Result<Selection, Error> + Send + use<>, FilesError> {
    let open = files.open_for_step(ctx, &paths, cancel).await?;
    let limits = ctx.node.artifact_limits();
    Ok(move || {
        let selection = named::select(open()?, &paths, hidden, limits)?;
        Ok(if is_plain_file { selection.without_directories() } else { selection })
    })
}

async fn report_upload(ctx: &StepContext, upload: &Upload) -> Result<BuiltinOutput, UploadStepError> {
    let entry = upload.indexed_entry().ok_or(UploadStepError::Deleted)?;
    let artifact = ListedArtifact::packed(ctx.attempt, &upload.name, &entry);
    let (files, bytes) = artifact.contents.totals();
    ctx.output.write_line(&format!("Artifact {}: {files} files, {bytes} bytes", artifact.name)).await;
    let mut outputs = BTreeMap::from([
        ("artifact-id".to_owned(), artifact.id()),
        ("artifact-digest".to_owned(), hex::encode(entry.pack.manifest.digest)),
    ]);
    let public = ctx.node.public_url();
    if !public.is_empty() {
        outputs.insert("artifact-url".to_owned(), format!("{public}/v1/attempts/{}/artifacts", ctx.attempt));
    }
    Ok(BuiltinOutput { outputs, ..BuiltinOutput::default() })
}
