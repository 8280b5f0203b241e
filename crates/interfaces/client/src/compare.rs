//! `troupe compare`: prints what differs between two runs, and where their files differ.

pub(crate) mod differences;
pub(crate) mod members;

use std::fs::File;

use common::text::count;
use domain::RunId;
use serde_json::{Value, json};

use super::artifacts::{DownloadRequest, download_files};
use super::reference::RunName;
use super::resolve::{self, RUN_HELP};
use super::{Client, Failure, output, table};
use api_model::dto::{ChangeView, ComparedFile, ComparisonView, FileVersion};
use api_model::operations::rebuilds::CompareRuns;
use differences::{Difference, MAX_DIFFERENCES};

/// How many files are downloaded to see where they differ.
const MAX_INSPECTED: usize = 20;
const MAX_ROWS: usize = 50;

#[derive(Debug, clap::Args)]
pub struct Args {
    #[arg(value_name = "RUN", help = RUN_HELP)]
    first: RunName,
    /// The later run [default: compare RUN with the run that it repeats, or else with the previous one].
    #[arg(value_name = "LATER")]
    second: Option<RunName>,
    /// Only list the files, without downloading them to see where they differ.
    #[arg(long)]
    brief: bool,
}

pub async fn run(client: &Client, args: &Args, json: bool) -> Result<u8, Failure> {
    let first = resolve::run(client, &args.first).await?;
    let (base, run) = match &args.second {
        Some(second) => (Some(first), resolve::run(client, second).await?),
        None => (None, first),
    };
    let comparison = Comparison::fetch(client, base, run, args.brief).await?;
    if json { output::print_json(&comparison.to_json()) } else { comparison.print() }.map(|()| 0)
}

pub(super) struct Comparison {
    view: ComparisonView,
    /// Where files differ, by their position in the view.
    places: Vec<(usize, Vec<Difference>)>,
}

impl Comparison {
    pub(super) async fn fetch(
        client: &Client,
        base: Option<RunId>,
        run: RunId,
        is_brief: bool,
    ) -> Result<Self, Failure> {
        let view =
            client.get(&CompareRuns { run: run.to_string(), base: base.map(|id| id.to_string()) }).await?;
        let changed =
            view.files.iter().enumerate().filter_map(|(at, file)| Some((at, file.changed_versions()?)));
        let mut places = Vec::new();
        for (at, [before, after]) in changed.take(if is_brief { 0 } else { MAX_INSPECTED }) {
            let before = download(client, before).await?;
            let after = download(client, after).await?;
            let found = tokio::task::spawn_blocking(move || differences::find(before, after));
            places.push((at, found.await.map_err(std::io::Error::from)??));
        }
        Ok(Self { view, places })
    }

    pub(super) fn to_json(&self) -> Value {
        let mut all = json!(self.view);
        self.places.iter().for_each(|(at, places)| all["files"][at]["differences"] = json!(places));
        all
    }

    pub(super) fn print(&self) -> Result<(), Failure> {
        let view = &self.view;
        output::warn(&view.warnings);
        table::print_fields(&[("before", view.base.clone()), ("after", view.run.clone())])?;
        output::print("")?;
        if view.changes.is_empty() {
            output::print("same commits, images, actions and variables")?;
        } else {
            table::print(&["job", "kind", "name", "before", "after"], view.changes.iter().map(change_row))?;
        }
        output::print("")?;
        let total = (view.same_files + view.different_files) as usize;
        let shown = view.files.len().min(MAX_ROWS);
        if shown > 0 {
            let row =
                |file: &ComparedFile| vec![file.job.clone(), file.full_path(), file.describe().to_owned()];
            table::print(&["job", "file", "result"], view.files[..shown].iter().map(row))?;
        }
        let more = if total > shown { "; --json lists more" } else { "" };
        output::print(&format!(
            "{}: {} the same, {} not{more}",
            count(total, "file"),
            view.same_files,
            view.different_files
        ))?;
        self.places.iter().try_for_each(|(at, places)| print_places(&view.files[*at], places))?;
        if let Some([before, after]) = view.files.iter().find_map(ComparedFile::changed_versions) {
            output::notice(&format!(
                "diffoscope (https://diffoscope.org) shows more:\ntroupe artifacts {} --download before\ntroupe artifacts {} --download after\ndiffoscope before after",
                before.attempt, after.attempt
            ));
        }
        Ok(())
    }
}

fn change_row(change: &ChangeView) -> Vec<String> {
    let [before, after] = [&change.before, &change.after].map(|value| table::or_dash(value.as_deref()));
    vec![change.job.clone(), change.kind.clone(), change.name.clone(), before, after]
}

fn print_places(file: &ComparedFile, places: &[Difference]) -> Result<(), Failure> {
    for Difference { members, place, before, after } in places {
        let path = members.iter().fold(file.full_path(), |path, member| format!("{path} > {member}"));
        for line in [
            String::new(),
            format!("{path}: {place}"),
            format!("  before: {before}"),
            format!("  after:  {after}"),
        ] {
            output::print(&line)?;
        }
    }
    if places.len() == MAX_DIFFERENCES { output::print("and possibly more") } else { Ok(()) }
}

async fn download(client: &Client, FileVersion { attempt, file }: &FileVersion) -> Result<File, Failure> {
    let dir = tempfile::tempdir()?;
    let files = vec![("file".to_owned(), file.clone())];
    let request = DownloadRequest { attempt: client.parse_id(attempt)?, files, are_whole_artifacts: false };
    download_files(client, dir.path(), false, request, |_, _| Ok(())).await?;
    Ok(File::open(dir.path().join("file"))?)
}
