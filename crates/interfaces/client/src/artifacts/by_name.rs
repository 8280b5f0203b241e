//! Downloads the artifacts that `-n` and `--pattern` choose, into the folders that gh would use.

use std::collections::BTreeSet;
use std::path::Path;

use domain::STEP_SUMMARY;
use globset::Glob;

use super::{Args, DownloadRequest, download, fetch_list};
use crate::{Client, Failure, checkout_repo, output, resolve, run_view};
use api_model::Problem;
use api_model::dto::{RunArtifactView, RunView};
use api_model::operations::artifacts::ListRunArtifacts;
use api_model::operations::run_list::ListRuns;

const MAX_SEARCHED_RUNS: usize = 100;

#[derive(Debug, clap::Args)]
pub struct Selection {
    /// Download this artifact; can be repeated. A single one gets no folder of its own. Without a run, the newest of
    /// the repository is taken.
    #[arg(short = 'n', value_name = "NAME", conflicts_with_all = ["name", "zip", "paths", "attempt"])]
    names: Vec<String>,
    /// Download the artifacts whose names match; can be repeated.
    #[arg(long, short, value_name = "GLOB", conflicts_with_all = ["name", "zip", "paths", "attempt"])]
    pattern: Vec<Glob>,
}

impl Selection {
    pub fn is_empty(&self) -> bool {
        self.names.is_empty() && self.pattern.is_empty()
    }

    fn matches(&self, name: &str) -> bool {
        self.names.iter().any(|wanted| wanted == name)
            || !matches!(name, "" | STEP_SUMMARY)
                && self.pattern.iter().any(|glob| glob.compile_matcher().is_match(name))
    }

    fn missing_name(&self, found: &[RunArtifactView]) -> Option<&String> {
        self.names.iter().find(|name| found.iter().all(|artifact| artifact.name != **name))
    }

    async fn find_in(&self, client: &Client, run: &RunView) -> Result<Vec<RunArtifactView>, Failure> {
        let all = client.get(&ListRunArtifacts { run: run.id.clone() }).await?.items;
        Ok(all.into_iter().filter(|artifact| self.matches(&artifact.name)).collect())
    }

    /// Takes each name from the newest run that has it.
    async fn find_newest(&self, client: &Client, repo: String) -> Result<Vec<RunArtifactView>, Failure> {
        let filter = ListRuns { repo: Some(repo), ..ListRuns::default() };
        let mut found = Vec::<RunArtifactView>::new();
        for run in
            resolve::find_runs(client, &filter, MAX_SEARCHED_RUNS).await?.iter().filter(|run| !run.trial)
        {
            let mut new = self.find_in(client, run).await?;
            new.retain(|artifact| found.iter().all(|newer| newer.name != artifact.name));
            if !new.is_empty() {
                output::notice(&format!("using {}", run_view::summary(run)));
            }
            found.append(&mut new);
            if self.pattern.is_empty() && self.missing_name(&found).is_none() {
                break;
            }
        }
        Ok(found)
    }
}

pub async fn run(client: &Client, args: &Args, selection: &Selection, json: bool) -> Result<u8, Failure> {
    let (found, place) = if args.target.is_default() {
        let repo = checkout_repo::name_or_default(client, args.target.repo.as_ref()).await?;
        (selection.find_newest(client, repo).await?, format!("the newest {MAX_SEARCHED_RUNS} runs"))
    } else {
        let target = args.target.resolve(client).await?.0;
        let run = run_view::fetch(client, target.run()).await?;
        let jobs = BTreeSet::from_iter(target.jobs(&run)?.into_iter().map(|(_, job)| &job.id));
        let mut found = selection.find_in(client, &run).await?;
        found.retain(|artifact| jobs.contains(&artifact.job));
        (found, run_view::label(&run))
    };
    let missing = selection.missing_name(&found).map(|name| format!("named {name:?}"));
    if let Some(missing) = missing.or_else(|| found.is_empty().then(|| "matches".to_owned())) {
        return Err(Problem::not_found("artifact", &format!("{missing} in {place}")).into());
    }
    let is_single = selection.names.len() == 1 && selection.pattern.is_empty();
    for artifact in found {
        let attempt = client.parse_id(&artifact.attempt)?;
        let files = fetch_list(client, attempt, Some(&artifact.name)).await?.into_iter();
        let files =
            files.map(|file| (if is_single { file.path.clone() } else { super::local_path(&file) }, file));
        let wanted = DownloadRequest { attempt, files: files.collect(), are_whole_artifacts: true };
        download(client, args.download.as_deref().unwrap_or(Path::new(".")), args.force, wanted, json)
            .await?;
    }
    Ok(0)
}
