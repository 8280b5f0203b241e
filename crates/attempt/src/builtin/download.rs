//! The built-in `actions/download-artifact`.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use domain::{BuiltinAction, Material, MaterialKind, Resource, RunId};
use futures::TryStreamExt;
use replication::JobSource;
use storage::artifacts::catalog::{self, ListedArtifact};
use storage::artifacts::named::base_name;
use storage::artifacts::{Layout, NamePattern, Reader, named, write_file};
use storage::traced::blocking;
use tar::{EntryType, Header};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::artifacts::{layout_for_paths, list_downloadable};
use super::container_files::ContainerFiles;
use super::context::{RawInputs, StepContext};
use super::inputs::{ActionInputs, check_inputs, parse_bool};
use super::upload::LAST_APPENDING_VERSION;
use crate::steps::results::BuiltinOutput;

/// The init creates this file in the container, as the job's user.
const SPOOL: &str = "/troupe/spool";

pub(super) async fn run(ctx: &StepContext, version: u16, with: &RawInputs) -> Result<BuiltinOutput, String> {
    let inputs = check_inputs(ctx, BuiltinAction::DownloadArtifact, with).await;
    if !inputs.has("github-token") && !is_empty_or_equals(ctx, &inputs, "run-id", "GITHUB_RUN_ID") {
        ctx.output
            .warn("run-id is ignored without github-token; add that to download from another run")
            .await;
    }
    let merge = parse_bool("merge-multiple", inputs.get("merge-multiple"))?;
    let (layout, container_files) = layout_for_paths(ctx, inputs.get("path")).await?;
    let to = layout.destination(inputs.get("path")).map_err(|e| e.to_string())?;
    let all = match other_run(ctx, &inputs).await? {
        Some(run) => catalog::run_artifacts(&ctx.node.replica.state(), run, std::iter::empty()),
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
    let (mut files, mut bytes) = (0, 0);
    for artifact in &chosen {
        let name = if has_parts { base_name(&artifact.name) } else { &artifact.name };
        let folder = if merge || is_single { to.clone() } else { to.join(name) };
        let downloaded = download_artifact(ctx, artifact, folder, &layout, container_files.as_ref()).await;
        downloaded.map_err(|why| format!("cannot download the artifact {:?}: {why}", artifact.name))?;
        let totals = artifact.contents.totals();
        (files, bytes) = (files + totals.0, bytes + totals.1);
    }
    ctx.output.write_line(&format!("{} artifacts, {files} files, {bytes} bytes", chosen.len())).await;
    let outputs = BTreeMap::from([("download-path".to_owned(), to.to_string_lossy().into_owned())]);
    Ok(BuiltinOutput { outputs, ..BuiltinOutput::default() })
}

fn rebuild_inputs(ctx: &StepContext) -> Vec<(String, ListedArtifact)> {
    let state = ctx.node.replica.state();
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
async fn other_run(ctx: &StepContext, inputs: &ActionInputs) -> Result<Option<RunId>, String> {
    let may_read_all = ctx.event.may_use(Resource::OtherArtifacts);
    if !inputs.has("github-token") {
        return Ok(None);
    } else if !is_empty_or_equals(ctx, inputs, "repository", "GITHUB_REPOSITORY") {
        return Err("repository: only artifacts of the run's own repository can be downloaded".to_owned());
    } else if is_empty_or_equals(ctx, inputs, "run-id", "GITHUB_RUN_ID") {
        return Ok(None);
    } else if !may_read_all && ctx.event.cause.is_none() {
        return Err(
            "run-id: a run for a fork or for Dependabot can download only its own artifacts".to_owned()
        );
    }
    if let Some(peer) = ctx.node.peer.get().filter(|_| may_read_all) {
        peer.include_run(ctx.attempt, inputs.get("run-id").to_owned()).await?;
    }
    let (state, named) = (ctx.node.replica.state(), inputs.get("run-id"));
    // The event payload identifies a rerun by the id of the original run.
    let is_cause = |cause: &RunId| {
        state.runs.get(cause).is_some_and(|run| run.github_id(*cause, state.first_runs.get(cause)) == named)
    };
    let run = ctx.event.cause.filter(is_cause);
    let run = run.or_else(|| state.find_run(named.parse().ok()?).filter(|_| may_read_all));
    let repo = ctx.repo.as_ref().map(|(id, _)| *id);
    let run = run.filter(|run| repo.is_some() && state.runs.get(run).is_some_and(|run| run.repo == repo));
    run.map(Some)
        .ok_or_else(|| format!("run-id: this repository has no run {named:?} that this one may read"))
}

fn requested_ids(inputs: &ActionInputs) -> impl Iterator<Item = &str> {
    inputs.get("artifact-ids").split([',', '\n']).map(str::trim).filter(|id| !id.is_empty())
}

fn select_artifacts<'a>(
    all: &'a BTreeMap<String, ListedArtifact>,
    inputs: &ActionInputs,
) -> Result<Vec<&'a ListedArtifact>, String> {
    let absent = |input: &str, wanted: &str, show: fn(&ListedArtifact) -> String| {
        let available = all.values().map(show).collect::<Vec<_>>().join(", ");
        let available = if available.is_empty() { "none" } else { &available };
        format!(
            "{input}: this run has no artifact {wanted:?}; it has: {available} (use `needs` to wait for the job that uploads it)"
        )
    };
    match (inputs.get("name"), inputs.get("artifact-ids")) {
        ("", "") if inputs.get("pattern").is_empty() => Ok(all.values().collect()),
        ("", "") => {
            let pattern = NamePattern::new(inputs.get("pattern")).map_err(|e| format!("pattern: {e}"))?;
            Ok(all.values().filter(|one| pattern.matches(&one.name)).collect())
        }
        (name, "") => {
            named::check_name(name).map_err(|e| format!("name: {e}"))?;
            Ok(vec![all.get(name).ok_or_else(|| absent("name", name, |one| one.name.clone()))?])
        }
        ("", wanted) => {
            let found = Vec::from_iter(
                requested_ids(inputs).filter_map(|id| all.values().find(|one| one.id() == id)),
            );
            if found.is_empty() { Err(absent("artifact-ids", wanted, ListedArtifact::id)) } else { Ok(found) }
        }
        _ => Err("give either name or artifact-ids, not both".to_owned()),
    }
}

async fn download_artifact(
    ctx: &StepContext,
    artifact: &ListedArtifact,
    folder: PathBuf,
    layout: &Layout,
    container_files: Option<&ContainerFiles>,
) -> io::Result<()> {
    let used = artifact.entry.map_or_else(
        || Material::named(MaterialKind::Artifact, &artifact.name),
        |entry| Material::artifact(&artifact.name, artifact.attempt.job, &entry),
    );
    ctx.node.material_log(ctx.attempt).add(used).await?;
    let reader =
        Reader::open(Arc::new(JobSource(ctx.node.storage.clone())), artifact.contents.clone()).await?;
    let cancel = CancellationToken::new();
    let _stop_with_the_step = cancel.clone().drop_guard();
    let Some((shared, folder)) = layout.shared(&folder) else {
        return write_into_container(
            container_files.ok_or(io::ErrorKind::Unsupported)?,
            reader,
            folder,
            cancel,
        )
        .await;
    };
    let (root, folder) = (shared.on_node.clone(), folder.to_owned());
    let (owner, write_guard) = (ctx.directories.owner().await?, ctx.write_guard.clone());
    let written = blocking(move || {
        let (root, _write_guard) = (safe_fs::open_root(&root)?, write_guard);
        reader.extract(&cancel, |file, bytes| {
            write_file(root.as_fd(), &folder.join(&file.path), file.mode, owner, bytes)
        })
    });
    written.await
}

/// Extracts an artifact into a folder that exists only in the container.
async fn write_into_container(
    container_files: &ContainerFiles,
    reader: Reader,
    folder: PathBuf,
    cancel: CancellationToken,
) -> io::Result<()> {
    let (container, files, top) = (container_files.clone(), reader.clone(), folder.clone());
    let prepared = blocking(move || {
        let header = job_tar_header(&container)?;
        // The engine would create missing directories as root, so list them in the archive with the job's
        // owner.
        let directories =
            if header.uid()? == 0 { Vec::new() } else { new_directories(&container, &files, &top)? };
        Ok((Box::new(header), directories))
    });
    let (mut header, directories) = prepared.await?;
    let uploaded = container_files.upload_tar(move |to| {
        let mut tar = tar::Builder::new(to);
        let mut append = |kind, path: &Path, mode, size, bytes: &mut dyn io::Read| {
            header.set_entry_type(kind);
            header.set_mode(mode);
            header.set_size(size);
            tar.append_data(&mut header, path.strip_prefix("/").unwrap_or(path), bytes)
        };
        for directory in directories {
            append(EntryType::Directory, &directory, 0o755, 0, &mut io::empty())?;
        }
        reader.extract(&cancel, |file, bytes| {
            append(EntryType::Regular, &folder.join(&file.path), file.mode, file.size, bytes)
        })?;
        tar.finish()
    });
    uploaded.await
}

/// Returns a tar header with the job's user and group ids inside the container. The ids and the modification
/// time come from the spool. Blocking.
fn job_tar_header(container_files: &ContainerFiles) -> io::Result<Header> {
    let gone = || io::Error::other(format!("the job has removed {SPOOL}"));
    let mut tar = tar::Archive::new(container_files.download_tar(SPOOL.as_ref())?.ok_or_else(gone)?);
    let (spool, mut header) = (tar.entries()?.next().ok_or_else(gone)??, Header::new_gnu());
    header.set_uid(spool.header().uid()?);
    header.set_gid(spool.header().gid()?);
    header.set_mtime(spool.header().mtime()?);
    Ok(header)
}

/// Returns the directories that the artifact needs and the container lacks, parents first. Existing
/// directories are left out, because a tar entry would change their owner and mode. Blocking.
fn new_directories(
    container_files: &ContainerFiles,
    reader: &Reader,
    folder: &Path,
) -> io::Result<Vec<PathBuf>> {
    let (mut is_new, mut files) = (BTreeMap::from([(PathBuf::from("/"), false)]), reader.files(""));
    while let Some(file) = Handle::current().block_on(files.try_next())? {
        let path = folder.join(file.path);
        let unknown: Vec<_> = path.ancestors().skip(1).take_while(|one| !is_new.contains_key(*one)).collect();
        for directory in unknown.into_iter().rev() {
            let new = directory.parent().is_some_and(|parent| is_new[parent])
                || container_files.download_tar(directory)?.is_none();
            is_new.insert(directory.to_owned(), new);
        }
    }
    Ok(is_new.into_iter().filter_map(|(directory, new)| new.then_some(directory)).collect())
}
