//! `troupe artifacts`: lists or downloads the artifacts of jobs.

mod by_name;
pub(crate) mod download;

use std::collections::{BTreeSet, HashMap};
use std::path::{Path, PathBuf};

use clap::builder::Resettable;
use domain::STEP_SUMMARY;
use domain::{AttemptId, JobId, RunId};
use serde_json::json;

use super::resolve::TargetArgs;
use super::{Client, Failure, deletion, output, run_view, table, target, times};
use api_model::Problem;
use api_model::dto::{ArtifactView, JobView, RunArtifactView};
use api_model::operations::artifacts::{ListArtifacts, ListRunArtifacts};
use common::duration;
use download::save_zip;
pub use download::{DownloadRequest, download_files};

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    target: TargetArgs,
    /// Use this attempt instead of the latest.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    attempt: Option<u16>,
    /// Use only the artifact with this name; "" for the files of `x-troupe.artifacts`.
    #[arg(long)]
    name: Option<String>,
    /// List one line for each artifact instead of each file.
    #[arg(long, conflicts_with_all = ["attempt", "destination"])]
    summary: bool,
    /// Save one artifact as this zip file.
    #[arg(long, value_name = "FILE", group = "destination", conflicts_with = "paths")]
    zip: Option<PathBuf>,
    /// Download into this folder, creating it if needed. With several jobs, files without a unique artifact name go
    /// into job-N.
    #[arg(long, value_name = "DIR", group = "destination")]
    download: Option<PathBuf>,
    /// Overwrite existing files.
    #[arg(long, requires = "destination")]
    force: bool,
    /// Download only these paths; use NAME/PATH if several artifacts have that path.
    #[arg(value_name = "PATH", requires = "download")]
    paths: Vec<String>,
}

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List the files of artifacts, or with --summary the artifacts.
    List(Args),
    /// Download artifacts; into the current folder unless --download or --zip is given.
    Download(DownloadArgs),
    /// Delete an artifact of a finished run, also in the reruns that have reused it. Asks first on a terminal.
    Remove(deletion::ArtifactArgs),
}

#[derive(Debug, clap::Args)]
#[command(mut_arg("download", |folder| folder.visible_alias("dir").short('D')))]
#[command(mut_arg("summary", |summary| summary.hide(true)))]
#[command(mut_arg("force", |force| force.requires(Resettable::Reset)))]
#[command(mut_arg("paths", |paths| paths.requires(Resettable::Reset)))]
pub struct DownloadArgs {
    #[command(flatten)]
    args: Args,
    #[command(flatten)]
    selection: by_name::Selection,
}

pub async fn run_download(
    client: &Client,
    DownloadArgs { args, selection }: DownloadArgs,
    json: bool,
) -> Result<u8, Failure> {
    if !selection.is_empty() {
        return by_name::run(client, &args, &selection, json).await;
    }
    if args.name.as_ref().is_some_and(|name| !name.is_empty()) && args.zip.is_none() && !json {
        output::notice("--name gives the artifact a folder of its own; -n leaves that out, as gh does");
    }
    let download = args.download.clone().or_else(|| args.zip.is_none().then(|| ".".into()));
    run(client, &Args { download, summary: false, ..args }, json).await
}

pub async fn run_command(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::List(args) => run(client, &args, json).await,
        Command::Download(args) => run_download(client, args, json).await,
        Command::Remove(args) => deletion::artifact(client, args, json).await,
    }
}

type AttemptArtifacts = (AttemptId, Vec<ArtifactView>);

pub async fn run(client: &Client, args: &Args, json: bool) -> Result<u8, Failure> {
    let (target, attempt) = args.target.resolve(client).await?;
    let attempt = args.attempt.or(attempt);
    let run = run_view::fetch(client, target.run()).await?;
    let jobs = target.jobs(&run)?;
    if args.summary {
        return print_summary(client, args, target.run(), &jobs, json).await;
    }
    if attempt.is_some() {
        target.job(&run)?;
    }
    let mut all = Vec::<AttemptArtifacts>::new();
    for (id, job) in &jobs {
        let attempt = match target::select_attempt(*id, job, attempt) {
            // Skip a job that has no attempt, so that the other jobs' artifacts are still listed.
            Err(_) if jobs.len() > 1 => continue,
            attempt => attempt?,
        };
        all.push((attempt, fetch_list(client, attempt, args.name.as_deref()).await?));
    }
    let is_empty = all.iter().all(|(_, artifacts)| artifacts.is_empty());
    if let Some(name) = args.name.as_ref().filter(|_| is_empty) {
        return Err(Problem::not_found("artifact", &format!("named {name:?}; --summary lists them")).into());
    }
    if let Some(file) = &args.zip {
        return download_zip(client, args, &all, file, json).await;
    }
    if is_empty && args.paths.is_empty() {
        output::notice("no artifacts");
    }
    let Some(dir) = &args.download else { return list(&all, json) };
    if jobs.len() > 1 {
        all.retain(|(_, artifacts)| !artifacts.is_empty());
    }
    if all.len() != 1 && !args.paths.is_empty() {
        let candidates = target::list_jobs(jobs.iter().map(|(_, job)| *job));
        return Err(Failure::SeveralJobs { run: target.run(), candidates });
    }
    let mut owners = HashMap::<String, BTreeSet<AttemptId>>::new();
    for (attempt, artifacts) in &all {
        artifacts.iter().for_each(|file| _ = owners.entry(file.name.clone()).or_default().insert(*attempt));
    }
    let are_several = all.len() > 1;
    let may_collide =
        |name: &str| are_several && (matches!(name, "" | STEP_SUMMARY) || owners[name].len() > 1);
    for (attempt, artifacts) in all {
        let path = |file: &ArtifactView| match may_collide(&file.name) {
            true => format!("job-{}/{}", attempt.job.index, local_path(file)),
            false => local_path(file),
        };
        let files =
            select_files(artifacts, &args.paths, attempt)?.into_iter().map(|file| (path(&file), file));
        let wanted =
            DownloadRequest { attempt, files: files.collect(), are_whole_artifacts: args.paths.is_empty() };
        download(client, dir, args.force, wanted, json).await?;
    }
    Ok(0)
}

fn list(all: &[AttemptArtifacts], json: bool) -> Result<u8, Failure> {
    let each = || all.iter().flat_map(|(attempt, artifacts)| artifacts.iter().map(move |one| (attempt, one)));
    if json {
        let item = |(attempt, one): (&AttemptId, &ArtifactView)| json!({ "attempt": attempt.to_string(), "name": one.name, "path": one.path, "size": one.size, "sha256": one.sha256, "mode": one.mode });
        output::print_json(&json!({ "items": each().map(item).collect::<Vec<_>>(), "next": null }))?;
    } else if each().next().is_some() {
        let row = |(attempt, one): (&AttemptId, &ArtifactView)| {
            vec![
                attempt.job.to_string(),
                one.name.clone(),
                one.path.clone(),
                one.size.to_string(),
                one.sha256.clone(),
            ]
        };
        table::print(&["job", "name", "path", "size", "sha256"], each().map(row))?;
    }
    Ok(0)
}

async fn download(
    client: &Client,
    dir: &Path,
    force: bool,
    wanted: DownloadRequest,
    json: bool,
) -> Result<(), Failure> {
    download_files(client, dir, force, wanted, |artifact, destination| {
        if json {
            return output::print_json_line(
                &json!({ "name": artifact.name, "path": artifact.path, "file": destination, "size": artifact.size }),
            );
        }
        output::print(&destination.display().to_string())
    })
    .await
}

async fn download_zip(
    client: &Client,
    args: &Args,
    all: &[AttemptArtifacts],
    file: &Path,
    json: bool,
) -> Result<u8, Failure> {
    let each =
        all.iter().flat_map(|(attempt, files)| files.iter().map(|file| (*attempt, file.name.as_str())));
    let mut found: Vec<_> = each.filter(|(_, name)| args.name.is_some() || *name != STEP_SUMMARY).collect();
    found.dedup();
    let (attempt, name) = match found[..] {
        [one] => one,
        [] => return Err(Problem::not_found("artifact", &"to save as a zip").into()),
        _ => {
            let each: Vec<_> = found.iter().map(|(id, name)| format!("{} --name {name:?}", id.job)).collect();
            return Err(
                Problem::invalid("--zip", format!("choose one artifact:\n{}", each.join("\n"))).into()
            );
        }
    };
    let size = save_zip(client, attempt, name, file, args.force).await?;
    match json {
        true => {
            output::print_json_line(&json!({ "name": name, "file": file.to_string_lossy(), "size": size }))?
        }
        false => output::print(&file.display().to_string())?,
    }
    Ok(0)
}

async fn print_summary(
    client: &Client,
    args: &Args,
    run: RunId,
    jobs: &[(JobId, &JobView)],
    json: bool,
) -> Result<u8, Failure> {
    let mut page = client.get(&ListRunArtifacts { run: run.to_string() }).await?;
    page.items.retain(|one| args.name.as_ref().is_none_or(|name| *name == one.name));
    page.items.retain(|one| jobs.iter().any(|(_, job)| one.job == job.id));
    let row = |one: RunArtifactView| {
        let left =
            one.expires_at.map(|at| format!("in {}", duration::format(at.saturating_sub(times::now()))));
        let name = if one.name.is_empty() { "-".to_owned() } else { one.name };
        let expires = left.unwrap_or_else(|| "with the run".to_owned());
        vec![name, one.job, one.job_name, one.files.to_string(), common::size::format(one.size), expires]
    };
    if json {
        output::print_json(&page)?;
    } else if page.items.is_empty() {
        output::notice("no artifacts");
    } else {
        table::print(
            &["name", "job", "job name", "files", "size", "expires"],
            page.items.into_iter().map(row),
        )?;
    }
    Ok(0)
}

/// Fetches the full list of an attempt's artifact files. With `name`, lists only that artifact's files.
pub async fn fetch_list(
    client: &Client,
    attempt: AttemptId,
    name: Option<&str>,
) -> Result<Vec<ArtifactView>, Failure> {
    let job = attempt.job.to_string();
    let name = name.map(str::to_owned);
    let mut request = ListArtifacts { job, number: attempt.number, name, cursor: None };
    let mut all = Vec::new();
    loop {
        let page = client.get(&request).await?;
        all.extend(page.items);
        request.cursor = page.next;
        if request.cursor.is_none() {
            return Ok(all);
        }
    }
}

/// Returns a file's path within the download folder. A named artifact gets its own subfolder.
fn local_path(artifact: &ArtifactView) -> String {
    match artifact.name.as_str() {
        "" => artifact.path.clone(),
        name => format!("{name}/{}", artifact.path),
    }
}

/// Selects the files with the given paths, or all files if `paths` is empty. Fails on an unknown path.
fn select_files(
    all: Vec<ArtifactView>,
    paths: &[String],
    attempt: AttemptId,
) -> Result<Vec<ArtifactView>, Failure> {
    if paths.is_empty() {
        return Ok(all);
    }
    // NAME/PATH comes last, so that it wins over the bare path of another artifact's file.
    let mut bare = HashMap::<_, Option<_>>::new();
    for file in &all {
        bare.entry(file.path.clone()).and_modify(|ambiguous| *ambiguous = None).or_insert(Some(file));
    }
    let unique = bare.into_iter().filter_map(|(path, file)| Some((path, file?)));
    let all: HashMap<_, _> = unique.chain(all.iter().map(|file| (local_path(file), file))).collect();
    let one = |path: &String| {
        all.get(path).copied().cloned().ok_or_else(|| Failure::NoArtifact { attempt, path: path.clone() })
    };
    paths.iter().map(one).collect()
}
