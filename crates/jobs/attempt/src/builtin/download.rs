//! The built-in `actions/download-artifact`.
//!
//! The action lists the artifacts of a run, selects some by its inputs, and extracts them. That run is the job's own,
//! unless `run-id` names another. A job may download from another run of its repository if its trust level allows
//! that, or if that run has triggered its own through `workflow_run`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use cluster_state::{JobView, ReadPermission};
use domain::{BuiltinAction, Material, MaterialKind, Resource, RunId, UnusableArtifact};
use replication::JobSource;
use storage::artifacts::catalog::{self, ListedArtifact};
use storage::artifacts::named::{self, base_name};
use storage::artifacts::{NamePattern, Reader};

use super::artifacts::list_downloadable;
use super::error::DownloadError;
use super::inputs::{ActionInputs, check_inputs, parse_bool};
use super::upload::LAST_APPENDING_VERSION;
use crate::job_files::JobFiles;
use crate::machine::files::FilesError;
use crate::machine::step::{RawInputs, StepContext};
use crate::steps::results::BuiltinOutput;

/// From this version of the action on, a single artifact gets no folder of its own, however it was selected.
const FIRST_VERSION_WITHOUT_SINGLE_FOLDER: u16 = 5;

/// The artifacts of a run, by name.
type Catalog = BTreeMap<String, ListedArtifact>;

pub(super) async fn run(
    ctx: &StepContext,
    files: &JobFiles,
    version: u16,
    with: &RawInputs,
) -> Result<BuiltinOutput, DownloadError> {
    let inputs = check_inputs(ctx, BuiltinAction::DownloadArtifact, with).await;
    if !inputs.has("github-token") && names_other_run(ctx, &inputs) {
        ctx.output
            .warn("run-id is ignored without github-token; add that to download from another run")
            .await;
    }
    let merge_multiple = parse_bool("merge-multiple", inputs.get("merge-multiple"))?;
    let destination = files.resolve_folder(ctx, inputs.get("path")).await?;

    let other_run = resolve_other_run(ctx, &inputs).await?;
    let available = match other_run {
        Some(other_run) => catalog::run_artifacts(&ctx.node.replica.view(), other_run, std::iter::empty()),
        None => list_own_run(ctx),
    };
    let mut selected = select_artifacts(&available, &inputs)?;
    if inputs.get("name").is_empty() && inputs.get("artifact-ids").is_empty() {
        selected.retain(|artifact| !is_hidden_by_rollback(ctx, artifact));
    }
    let source = other_run.unwrap_or(ctx.attempt.job.run);
    check_rollback(ctx, source, &selected)?;
    for id in requested_ids(&inputs) {
        if selected.iter().all(|artifact| artifact.id() != id) {
            ctx.output.warn(&format!("artifact-ids: this run has no artifact {id:?}")).await;
        }
    }

    let is_selected_by_name = !inputs.get("name").is_empty();
    let is_single =
        selected.len() == 1 && (is_selected_by_name || version >= FIRST_VERSION_WITHOUT_SINGLE_FOLDER);
    let has_subfolders = !merge_multiple && !is_single;
    let joins_parts = version == LAST_APPENDING_VERSION;
    let mut artifacts = selected;
    if joins_parts {
        artifacts = with_all_parts(&artifacts, &available);
        artifacts.retain(|part| !is_hidden_by_rollback(ctx, part));
        check_rollback(ctx, source, &artifacts)?;
    }

    let mut total_files = 0;
    let mut total_bytes = 0;
    for artifact in &artifacts {
        let name = if joins_parts { base_name(&artifact.name) } else { &artifact.name };
        let folder = if has_subfolders { destination.join(name) } else { destination.clone() };
        let downloaded = download_artifact(ctx, files, artifact, folder).await;
        downloaded.map_err(|source| DownloadError::Write { name: artifact.name.clone(), source })?;

        let (file_count, bytes) = artifact.contents.totals();
        total_files += file_count;
        total_bytes += bytes;
    }
    let summary = format!("{} artifacts, {total_files} files, {total_bytes} bytes", artifacts.len());
    ctx.output.write_line(&summary).await;

    let download_path = ctx.workspace.system.native_path(&destination.to_string_lossy());
    let outputs = BTreeMap::from([("download-path".to_owned(), download_path)]);
    Ok(BuiltinOutput { outputs, ..BuiltinOutput::default() })
}

/// Fails if the job is part of a rollback, and would get other files than its deployment had.
fn check_rollback(
    ctx: &StepContext,
    source: RunId,
    selected: &[&ListedArtifact],
) -> Result<(), UnusableArtifact> {
    let state = ctx.node.replica.view();
    selected.iter().try_for_each(|artifact| state.check_download(ctx.attempt.job, &material_of(artifact)))?;
    Ok(state.check_rollback_artifacts(ctx.attempt.job.run, source)?)
}

fn is_hidden_by_rollback(ctx: &StepContext, artifact: &ListedArtifact) -> bool {
    ctx.node.replica.view().is_unrecorded_download(ctx.attempt.job, &material_of(artifact))
}

fn material_of(artifact: &ListedArtifact) -> Material {
    match artifact.entry {
        Some(entry) => Material::artifact(&artifact.name, artifact.attempt.job, &entry),
        None => Material::named(MaterialKind::Artifact, &artifact.name),
    }
}

/// Lists the artifacts of the job's own run. A rebuild also gets those that the original attempt has downloaded.
fn list_own_run(ctx: &StepContext) -> Catalog {
    let state = ctx.node.replica.view();
    let mut artifacts = Catalog::new();
    for (name, (uploader, entry)) in state.rebuild_inputs(ctx.attempt.job.run) {
        artifacts.insert(name.to_owned(), ListedArtifact::packed(uploader, name, entry));
    }

    artifacts.extend(list_downloadable(ctx));
    artifacts
}

/// Returns the run that `run-id` names, or None for the job's own run. Fails if the job may not read that run.
async fn resolve_other_run(ctx: &StepContext, inputs: &ActionInputs) -> Result<Option<RunId>, DownloadError> {
    // As on GitHub, `repository` and `run-id` count only with `github-token`. Unlike on GitHub, the token may be empty.
    if !inputs.has("github-token") {
        return Ok(None);
    }
    if names_other_repository(ctx, inputs) {
        return Err(DownloadError::OtherRepository);
    }
    if !names_other_run(ctx, inputs) {
        return Ok(None);
    }

    let may_read_any_run = ctx.event.may_use(Resource::OtherArtifacts);
    let has_triggering_run = ctx.event.cause.is_some();
    if !may_read_any_run && !has_triggering_run {
        return Err(DownloadError::OtherRunForFork);
    }
    ctx.require(ReadPermission::Actions, &[inputs.get("github-token")]).await?;

    let run_id = inputs.get("run-id");
    if may_read_any_run {
        // The node's view of the cluster may lack that run and its artifacts.
        ctx.node.peer.include_run(ctx.attempt, run_id.to_owned()).await?;
    }

    let state = ctx.node.replica.view();
    let named_run = match ctx.event.cause {
        Some(triggering_run) if has_github_id(&state, triggering_run, run_id) => Some(triggering_run),
        _ if may_read_any_run => run_id.parse().ok().and_then(|key| state.find_run(key)),
        _ => None,
    };
    match named_run {
        Some(run) if is_readable(ctx, &state, run) => Ok(Some(run)),
        _ => Err(DownloadError::NoRun(run_id.to_owned())),
    }
}

fn names_other_repository(ctx: &StepContext, inputs: &ActionInputs) -> bool {
    differs_from_variable(ctx, inputs.get("repository"), "GITHUB_REPOSITORY")
}

fn names_other_run(ctx: &StepContext, inputs: &ActionInputs) -> bool {
    differs_from_variable(ctx, inputs.get("run-id"), "GITHUB_RUN_ID")
}

/// Returns whether an input is set, and differs from one of the step's environment variables. Ignores case.
fn differs_from_variable(ctx: &StepContext, input: &str, variable: &str) -> bool {
    let entry = ctx.env.iter().rfind(|(name, _)| name == variable);
    let is_equal = entry.is_some_and(|(_, value)| value.eq_ignore_ascii_case(input));
    !input.is_empty() && !is_equal
}

/// Returns whether event payloads name the run by `github_id`. They name a rerun by the id of its original run.
fn has_github_id(state: &JobView, id: RunId, github_id: &str) -> bool {
    let Some(run) = state.runs().get(&id) else { return false };
    run.github_id(id, state.first_runs().get(&id)) == github_id
}

/// Returns whether the run belongs to the job's repository, and is of a kind that the job may see.
fn is_readable(ctx: &StepContext, state: &JobView, id: RunId) -> bool {
    let Some((own_repo, _)) = &ctx.repo else { return false };
    let Some(run) = state.runs().get(&id) else { return false };
    run.repo == Some(*own_repo) && ctx.event.may_read_run(&run.event)
}

fn requested_ids(inputs: &ActionInputs) -> impl Iterator<Item = &str> {
    inputs.get("artifact-ids").split([',', '\n']).map(str::trim).filter(|id| !id.is_empty())
}

/// Selects by the input `name`, `artifact-ids` or `pattern`. Without any of them, selects all artifacts.
fn select_artifacts<'a>(
    available: &'a Catalog,
    inputs: &ActionInputs,
) -> Result<Vec<&'a ListedArtifact>, DownloadError> {
    match (inputs.get("name"), inputs.get("artifact-ids")) {
        ("", "") => select_by_pattern(available, inputs.get("pattern")),
        (name, "") => Ok(vec![select_by_name(available, name)?]),
        ("", _) => select_by_ids(available, inputs),
        _ => Err(DownloadError::NameAndIds),
    }
}

fn select_by_pattern<'a>(
    available: &'a Catalog,
    text: &str,
) -> Result<Vec<&'a ListedArtifact>, DownloadError> {
    if text.is_empty() {
        return Ok(available.values().collect());
    }

    let pattern =
        NamePattern::new(text).map_err(|source| DownloadError::Name { input: "pattern", source })?;
    Ok(available.values().filter(|artifact| pattern.matches(&artifact.name)).collect())
}

fn select_by_name<'a>(available: &'a Catalog, name: &str) -> Result<&'a ListedArtifact, DownloadError> {
    named::check_name(name).map_err(|source| DownloadError::Name { input: "name", source })?;

    available.get(name).ok_or_else(|| DownloadError::NoArtifact {
        input: "name",
        wanted: name.to_owned(),
        available: available.values().map(|artifact| artifact.name.clone()).collect(),
    })
}

/// Fails only if none of the ids exists.
fn select_by_ids<'a>(
    available: &'a Catalog,
    inputs: &ActionInputs,
) -> Result<Vec<&'a ListedArtifact>, DownloadError> {
    let find_by_id = |id: &str| available.values().find(|artifact| artifact.id() == id);
    let selected = Vec::from_iter(requested_ids(inputs).filter_map(find_by_id));

    if selected.is_empty() {
        return Err(DownloadError::NoArtifact {
            input: "artifact-ids",
            wanted: inputs.get("artifact-ids").to_owned(),
            available: available.values().map(ListedArtifact::id).collect(),
        });
    }
    Ok(selected)
}

/// With [`LAST_APPENDING_VERSION`], several uploads can add to one artifact, and each is stored as a part of it.
/// Returns all parts of the selected artifacts.
fn with_all_parts<'a>(selected: &[&ListedArtifact], available: &'a Catalog) -> Vec<&'a ListedArtifact> {
    let names = Vec::from_iter(selected.iter().map(|artifact| base_name(&artifact.name)));
    let mut parts = Vec::from_iter(available.values().filter(|part| names.contains(&base_name(&part.name))));

    // Extract in upload order, so that a later upload overwrites an earlier file with the same path.
    parts.sort_by_key(|part| part.entry.map(|entry| entry.id));
    parts
}

/// Records that the job uses the artifact, and then extracts it into `folder`.
async fn download_artifact(
    ctx: &StepContext,
    files: &JobFiles,
    artifact: &ListedArtifact,
    folder: PathBuf,
) -> Result<(), FilesError> {
    let influences = ctx.node.replica.view().influences_of_artifact(ctx.attempt.job.run, artifact.attempt);
    ctx.add_influences(influences).await?;
    ctx.node.record(ctx.attempt, material_of(artifact)).await?;

    let source = Arc::new(JobSource(ctx.node.storage.clone()));
    let reader = Reader::open(source, artifact.contents.clone()).await?;
    files.write_artifact(ctx, reader, folder).await
}
