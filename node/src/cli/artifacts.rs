//! `troupe artifacts`: lists or downloads what an attempt kept.

mod download;

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use domain::{AttemptId, JobId, RunId};
use indicatif::HumanBytes;
use reqwest::Method;
use serde_json::json;
use storage::artifacts::named::SUMMARY;

use super::resolve::{self, TargetArgs};
use super::target;
use super::{Client, Failure, runs, table};
use crate::api::Problem;
use crate::api::dto::{ArtifactView, JobView, RunArtifactView};
use crate::api::page::Page;
use download::save_zip;
pub use download::{Wanted, bring};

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
    /// Download into this folder; it is created if it does not exist. Name the job if several kept artifacts.
    #[arg(long, value_name = "DIR", group = "destination")]
    download: Option<PathBuf>,
    /// Overwrite existing files.
    #[arg(long, requires = "destination")]
    force: bool,
    /// Download only these paths; NAME/PATH for an artifact with a name.
    #[arg(value_name = "PATH", requires = "download")]
    paths: Vec<String>,
}

type Kept = (AttemptId, Vec<ArtifactView>);

/// Returns the exit code.
pub async fn run(client: &Client, args: &Args, json: bool) -> Result<u8, Failure> {
    let (target, attempt) = args.target.resolve(client).await?;
    let attempt = args.attempt.or(attempt);
    let run = runs::fetch(client, target.run()).await?;
    let jobs = target.jobs(&run)?;
    if args.summary {
        return summary(client, args, target.run(), &jobs, json).await;
    }
    if attempt.is_some() {
        target.job(&run)?;
    }
    let mut all = Vec::<Kept>::new();
    for (id, job) in &jobs {
        let attempt = match target::attempt(*id, job, attempt) {
            // One job that was never placed must not hide the artifacts of the others.
            Err(_) if jobs.len() > 1 => continue,
            attempt => attempt?,
        };
        all.push((attempt, of(client, attempt, args.name.as_deref()).await?));
    }
    let is_empty = all.iter().all(|(_, artifacts)| artifacts.is_empty());
    if let Some(name) = args.name.as_ref().filter(|_| is_empty) {
        return Err(Problem::not_found("artifact", &format!("named {name:?}; --summary lists them")).into());
    }
    if let Some(file) = &args.zip {
        return zip(client, args, &all, file, json).await;
    }
    if is_empty && args.paths.is_empty() {
        table::say("no artifacts");
    }
    let Some(dir) = &args.download else { return list(&all, json) };
    // Files of several jobs could have the same names, so only one job can be downloaded.
    if jobs.len() > 1 {
        all.retain(|(_, artifacts)| !artifacts.is_empty());
    }
    match <[Kept; 1]>::try_from(all) {
        Ok([(attempt, artifacts)]) => download(client, args, dir, attempt, artifacts, json).await,
        Err(none) if none.is_empty() && args.paths.is_empty() => Ok(0),
        Err(_) => Err(Failure::SeveralJobs {
            run: target.run(),
            candidates: resolve::list_jobs(jobs.iter().map(|(_, job)| *job)),
        }),
    }
}

fn list(all: &[Kept], json: bool) -> Result<u8, Failure> {
    let each = || all.iter().flat_map(|(attempt, artifacts)| artifacts.iter().map(move |one| (attempt, one)));
    if json {
        let item = |(attempt, one): (&AttemptId, &ArtifactView)| json!({ "attempt": attempt.to_string(), "name": one.name, "path": one.path, "size": one.size, "sha256": one.sha256, "mode": one.mode });
        table::pretty(&json!({ "items": each().map(item).collect::<Vec<_>>(), "next": null }))?;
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
        table::table(&["job", "name", "path", "size", "sha256"], each().map(row))?;
    }
    Ok(0)
}

async fn download(
    client: &Client,
    args: &Args,
    dir: &Path,
    attempt: AttemptId,
    artifacts: Vec<ArtifactView>,
    json: bool,
) -> Result<u8, Failure> {
    let wanted = wanted(artifacts, &args.paths, attempt)?;
    let files = wanted.into_iter().map(|artifact| (place_of(&artifact), artifact)).collect();
    let wanted = Wanted { attempt, files, are_whole: args.paths.is_empty() };
    bring(client, (dir, args.force), wanted, |artifact, place| {
        if json {
            return table::line(
                &json!({ "name": artifact.name, "path": artifact.path, "file": place, "size": artifact.size }),
            );
        }
        table::print(&place.display().to_string())
    })
    .await?;
    Ok(0)
}

async fn zip(client: &Client, args: &Args, all: &[Kept], file: &Path, json: bool) -> Result<u8, Failure> {
    let each =
        all.iter().flat_map(|(attempt, files)| files.iter().map(|file| (*attempt, file.name.as_str())));
    let mut found: Vec<_> = each.filter(|(_, name)| args.name.is_some() || *name != SUMMARY).collect();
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
        true => table::line(&json!({ "name": name, "file": file.to_string_lossy(), "size": size }))?,
        false => table::print(&file.display().to_string())?,
    }
    Ok(0)
}

async fn summary(
    client: &Client,
    args: &Args,
    run: RunId,
    jobs: &[(JobId, &JobView)],
    json: bool,
) -> Result<u8, Failure> {
    let mut page: Page<RunArtifactView> = client.get(&format!("/v1/runs/{run}/artifacts")).await?;
    page.items.retain(|one| args.name.as_ref().is_none_or(|name| *name == one.name));
    page.items.retain(|one| jobs.iter().any(|(_, job)| one.job == job.id));
    let row = |one: RunArtifactView| {
        let left =
            one.expires_at.map(|at| format!("in {}", table::duration(at.saturating_sub(table::now()))));
        let name = if one.name.is_empty() { "-".to_owned() } else { one.name };
        let expires = left.unwrap_or_else(|| "with the run".to_owned());
        vec![name, one.job, one.job_name, one.files.to_string(), HumanBytes(one.size).to_string(), expires]
    };
    if json {
        table::pretty(&page)?;
    } else if page.items.is_empty() {
        table::say("no artifacts");
    } else {
        table::table(
            &["name", "job", "job name", "files", "size", "expires"],
            page.items.into_iter().map(row),
        )?;
    }
    Ok(0)
}

/// Fetches the list of an attempt's files, or of those in the artifact with this name.
pub async fn of(
    client: &Client,
    attempt: AttemptId,
    name: Option<&str>,
) -> Result<Vec<ArtifactView>, Failure> {
    let (path, mut all, mut cursor) = (target::path(attempt, "/artifacts"), Vec::new(), None::<String>);
    loop {
        let query = [("name", name), ("cursor", cursor.as_deref())];
        let response = client.send(Method::GET, &path, |request| request.query(&query)).await?;
        let page: Page<ArtifactView> = client.read(response).await?;
        all.extend(page.items);
        cursor = page.next;
        if cursor.is_none() {
            return Ok(all);
        }
    }
}

/// Returns the path in the folder. An artifact with a name goes into a subfolder of that name.
fn place_of(artifact: &ArtifactView) -> String {
    match artifact.name.as_str() {
        "" => artifact.path.clone(),
        name => format!("{name}/{}", artifact.path),
    }
}

/// Selects the files with these paths, or all if there are none.
fn wanted(
    all: Vec<ArtifactView>,
    paths: &[String],
    attempt: AttemptId,
) -> Result<Vec<ArtifactView>, Failure> {
    if paths.is_empty() {
        return Ok(all);
    }
    let all: HashMap<_, _> = all.into_iter().map(|file| (place_of(&file), file)).collect();
    let one = |path: &String| {
        all.get(path).cloned().ok_or_else(|| Failure::NoArtifact { attempt, path: path.clone() })
    };
    paths.iter().map(one).collect()
}
