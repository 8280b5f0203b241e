//! The built-in `actions/download-artifact`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use cluster_state::ReadPermission;
use domain::{BuiltinAction, Material, MaterialKind, Resource, RunId};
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

pub(super) async fn run(
    ctx: &StepContext,
    files: &JobFiles,
    version: u16,
    with: &RawInputs,
) -> Result<BuiltinOutput, DownloadError> {
    let inputs = check_inputs(ctx, BuiltinAction::DownloadArtifact, with).await;
    if !inputs.has("github-token") && !is_empty_or_equals(ctx, &inputs, "run-id", "GITHUB_RUN_ID") {
        ctx.output
            .warn("run-id is ignored without github-token; add that to download from another run")
            .await;
    }
    let merge = parse_bool("merge-multiple", inputs.get("merge-multiple"))?;
    let to = files.resolve_folder(ctx, inputs.get("path")).await?;
    let all = match other_run(ctx, &inputs).await? {
        Some(run) => catalog::run_artifacts(&ctx.node.replica.view(), run, std::iter::empty()),
        None => rebuild_inputs(ctx).into_iter().chain(list_downloadable(ctx)).collect(),
    };
    let mut chosen = select_artifacts(&all, &inputs)?;
    for id in requested_ids(&inputs).filter(|id| chosen.iter().all(|one| one.id() != *id)) {
        ctx.output.warn(&format!("artifact-ids: this run has no artifact {id:?}")).await;
    }
    let is_single = chosen.len() == 1 && (!inputs.get("name").is_empty() || version >= 5);
    let has_parts = version == LAST_APPENDING_VERSION;
    if has_parts {
        let names: Vec<_> = chosen.iter().map(|one| base_name(&one.name)).collect();
        chosen = all.values().filter(|one| names.contains(&base_name(&one.name))).collect();
        // Extract in upload order, so that a later upload overwrites an earlier file with the same path.
        chosen.sort_by_key(|one| one.entry.map(|entry| entry.id));
    }
    let mut count = 0;
    let mut bytes = 0;
    for artifact in &chosen {
        let name = if has_parts { base_name(&artifact.name) } else { &artifact.name };
        let folder = if merge || is_single { to.clone() } else { to.join(name) };
        let downloaded = download_artifact(ctx, files, artifact, folder).await;
        downloaded.map_err(|source| DownloadError::Write { name: artifact.name.clone(), source })?;
        let totals = artifact.contents.totals();
        (count, bytes) = (count + totals.0, bytes + totals.1);
    }
    ctx.output.write_line(&format!("{} artifacts, {count} files, {bytes} bytes", chosen.len())).await;
    let outputs = BTreeMap::from([(
        "download-path".to_owned(),
        ctx.workspace.system.native_path(&to.to_string_lossy()),
    )]);
    Ok(BuiltinOutput { outputs, ..BuiltinOutput::default() })
}

fn rebuild_inputs(ctx: &StepContext) -> Vec<(String, ListedArtifact)> {
    let state = ctx.node.replica.view();
    let inputs = state.rebuild_inputs(ctx.attempt.job.run).into_iter();
    inputs.map(|(name, (by, entry))| (name.to_owned(), ListedArtifact::packed(by, name, entry))).collect()
}

/// Returns whether `input` is empty or equals the environment variable `variable`, ignoring case.
fn is_empty_or_equals(ctx: &StepContext, inputs: &ActionInputs, input: &str, variable: &str) -> bool {
    let own = ctx.env.iter().rfind(|(name, _)| name == variable);
    inputs.get(input).is_empty() || own.is_some_and(|(_, own)| own.eq_ignore_ascii_case(inputs.get(input)))
}

/// Returns the run that `run-id` names, or `None` for the current run. As on GitHub, `run-id` is ignored
/// without the `github-token` input. Unlike on GitHub, that input may be empty.
async fn other_run(ctx: &StepContext, inputs: &ActionInputs) -> Result<Option<RunId>, DownloadError> {
    let may_read_all = ctx.event.may_use(Resource::OtherArtifacts);
    if !inputs.has("github-token") {
        return Ok(None);
    } else if !is_empty_or_equals(ctx, inputs, "repository", "GITHUB_REPOSITORY") {
        return Err(DownloadError::OtherRepository);
    } else if is_empty_or_equals(ctx, inputs, "run-id", "GITHUB_RUN_ID") {
        return Ok(None);
    } else if !may_read_all && ctx.event.cause.is_none() {
        return Err(DownloadError::OtherRunForFork);
    }
    ctx.require(ReadPermission::Actions, &[inputs.get("github-token")]).await?;
    if may_read_all {
        ctx.node.peer.include_run(ctx.attempt, inputs.get("run-id").to_owned()).await?;
    }
    let state = ctx.node.replica.view();
    let named = inputs.get("run-id");
    // The event payload identifies a rerun by the id of the original run.
    let is_cause = |cause: &RunId| {
        state
            .runs()
            .get(cause)
            .is_some_and(|run| run.github_id(*cause, state.first_runs().get(cause)) == named)
    };
    let run = ctx.event.cause.filter(is_cause);
    let run = run.or_else(|| state.find_run(named.parse().ok()?).filter(|_| may_read_all));
    let repo = ctx.repo.as_ref().map(|(id, _)| *id);
    let is_readable = |run: &domain::Run| run.repo == repo && ctx.event.may_read_run(&run.event);
    let run = run.filter(|run| repo.is_some() && state.runs().get(run).is_some_and(is_readable));
    run.map(Some).ok_or_else(|| DownloadError::NoRun(named.to_owned()))
}

fn requested_ids(inputs: &ActionInputs) -> impl Iterator<Item = &str> {
    inputs.get("artifact-ids").split([',', '\n']).map(str::trim).filter(|id| !id.is_empty())
}

fn select_artifacts<'a>(
    all: &'a BTreeMap<String, ListedArtifact>,
    inputs: &ActionInputs,
) -> Result<Vec<&'a ListedArtifact>, DownloadError> {
    let absent = |input, wanted: &str, show: fn(&ListedArtifact) -> String| DownloadError::NoArtifact {
        input,
        wanted: wanted.to_owned(),
        available: all.values().map(show).collect(),
    };
    match (inputs.get("name"), inputs.get("artifact-ids")) {
        ("", "") if inputs.get("pattern").is_empty() => Ok(all.values().collect()),
        ("", "") => {
            let pattern = NamePattern::new(inputs.get("pattern"))
                .map_err(|source| DownloadError::Name { input: "pattern", source })?;
            Ok(all.values().filter(|one| pattern.matches(&one.name)).collect())
        }
        (name, "") => {
            named::check_name(name).map_err(|source| DownloadError::Name { input: "name", source })?;
            Ok(vec![all.get(name).ok_or_else(|| absent("name", name, |one| one.name.clone()))?])
        }
        ("", wanted) => {
            let found = Vec::from_iter(
                requested_ids(inputs).filter_map(|id| all.values().find(|one| one.id() == id)),
            );
            if found.is_empty() { Err(absent("artifact-ids", wanted, ListedArtifact::id)) } else { Ok(found) }
        }
        _ => Err(DownloadError::NameAndIds),
    }
}

async fn download_artifact(
    ctx: &StepContext,
    files: &JobFiles,
    artifact: &ListedArtifact,
    folder: PathBuf,
) -> Result<(), FilesError> {
    let used = artifact.entry.map_or_else(
        || Material::named(MaterialKind::Artifact, &artifact.name),
        |entry| Material::artifact(&artifact.name, artifact.attempt.job, &entry),
    );
    let influences = ctx.node.replica.view().influences_of_artifact(ctx.attempt.job.run, artifact.attempt);
    ctx.add_influences(influences).await?;
    ctx.node.record(ctx.attempt, used).await?;
    let reader =
        Reader::open(Arc::new(JobSource(ctx.node.storage.clone())), artifact.contents.clone()).await?;
    files.write_artifact(ctx, reader, folder).await
}
