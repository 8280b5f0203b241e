//! The annotations, test counts, summaries and artifacts of a run's jobs, and the actions that they used.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use api::Problem;
use api::dto::{AnnotationView, RunArtifactView};
use api::operations::artifacts::ListRunArtifacts;
use common::size;
use common::text::count;
use domain::{Annotation, Artifact, Job, JobId, Right};
use futures::TryStreamExt;
use futures::future::join_all;
use maud::{Markup, html};
use storage::blobs::Source as _;

use super::RunPage;
use crate::artifact;
use crate::deletion::{self, Part};
use crate::fragments::job_name;
use crate::html::widgets::{card, menu, omitted_count, table, table_card};
use crate::html::{Status, markdown};
use crate::visit::url;

const MAX_ANNOTATIONS: usize = 100;
/// Limits the total size and the number of job summaries on a page. Further summaries are shown as links.
const MAX_SUMMARY_BYTES: u64 = 256 * 1024;
const MAX_SUMMARY_JOBS: usize = 20;
/// How long the page waits for a summary or an artifact's list of files, whose node may be unreachable.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// The page looks for a report in this many artifacts, and only in small ones. An artifact's own page looks in any.
const MAX_REPORTS: usize = 10;
const MAX_REPORT_FILES: u64 = 5000;

pub(super) struct Artifacts {
    pub(super) count: usize,
    pub(super) table: Markup,
    /// Opens the run's report, or leads to the table if there are several.
    pub(super) report_button: Markup,
}

impl RunPage<'_> {
    pub(super) fn annotations(&self) -> Markup {
        // The members of a matrix often say the same.
        let mut all = Vec::<Vec<&AnnotationView>>::new();
        let mut known = BTreeMap::new();
        // The list of jobs has the links to environments.
        for one in self
            .view
            .annotations
            .iter()
            .filter(|one| !Annotation::is_environment_url(&one.title, &one.message))
        {
            let key = (&one.level, &one.title, &one.message, &one.file, one.line, one.column);
            let index = *known.entry(key).or_insert(all.len());
            match all.get_mut(index) {
                Some(equal) => equal.push(one),
                None => all.push(vec![one]),
            }
        }
        all.sort_by_key(|equal| (equal[0].level != "error", equal[0].level != "warning"));
        let list = html! {
            ul.rows { @for one in all.iter().take(MAX_ANNOTATIONS) { (self.annotation(one)) } }
            (omitted_count(all.len(), MAX_ANNOTATIONS))
        };
        html! { @if !all.is_empty() { (card("Annotations", list)) } }
    }

    fn annotation(&self, equal: &[&AnnotationView]) -> Markup {
        let one = equal[0];
        let other_jobs = BTreeSet::from_iter(equal.iter().map(|one| &one.job)).len() - 1;
        let colour = match one.level.as_str() {
            "error" => Status::Failed,
            "warning" => Status::Held,
            _ => Status::Running,
        };
        let location =
            html! { code { (one.file) @for number in one.line.iter().chain(&one.column) { ":" (number) } } };
        let job = self.view.jobs.iter().find(|job| job.id == one.job);
        html! {
            li.row {
                (colour.pill_with(&one.level))
                div.grow {
                    @if !one.title.is_empty() { b { (one.title) } }
                    pre { (one.message) }
                    div.muted {
                        @if let Some(href) = self.source.as_ref().and_then(|source| source.line(&one.file, one.line)) {
                            a href=(href) { (location) }
                        } @else { (location) }
                        @if let Some(job) = job { " in " a href={ "/jobs/" (job.id) "?step=" (one.step) } { (job.name) } }
                        @if other_jobs > 0 { " and " (count(other_jobs, "other job")) }
                    }
                }
            }
        }
    }

    pub(super) async fn summaries(&self) -> Markup {
        let mut all = Vec::new();
        let mut total = 0;
        for (id, job) in self.queries.jobs_of(self.id) {
            let Some(attempt) = self.queries.attempt(job.attempt_id(id)) else { continue };
            let files: Vec<_> =
                attempt.artifacts.iter().filter(|file| file.name == domain::STEP_SUMMARY).collect();
            if !files.is_empty() {
                total += files.iter().map(|file| file.size).sum::<u64>();
                all.push(self.summary(
                    id,
                    job,
                    files,
                    total <= MAX_SUMMARY_BYTES && all.len() < MAX_SUMMARY_JOBS,
                ));
            }
        }
        let all = join_all(all).await;
        html! { @for one in all { (one) } }
    }

    async fn summary(&self, id: JobId, job: &Job, files: Vec<&Artifact>, fits: bool) -> Markup {
        let body = if fits || self.visit.query("summary") == id.index.to_string() {
            let rendered = tokio::time::timeout(READ_TIMEOUT, self.render(files)).await;
            let rendered = rendered.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
            rendered.unwrap_or_else(|error| html! { p.empty { "Cannot read this summary: " (error) } })
        } else {
            html! { p.padded { a href={ "?summary=" (id.index) "#summary-" (id.index) } { "Show this summary" } } }
        };
        html! { div id={ "summary-" (id.index) } { (card(&format!("Summary of {}", job_name(job)), body)) } }
    }

    /// Renders each step's summary file separately, so that broken markup in one file cannot affect the next.
    async fn render(&self, files: Vec<&Artifact>) -> io::Result<Markup> {
        let mut texts = Vec::new();
        for file in files {
            let pieces: Vec<_> = self
                .queries
                .storage(&self.visit.api)
                .read(file.blob(), 0..file.size)
                .await?
                .try_collect()
                .await?;
            texts.push(pieces.concat());
        }
        let render =
            move || Ok(html! { @for text in texts { (markdown::render(&String::from_utf8_lossy(&text))) } });
        traced::blocking(render).await
    }

    /// Returns the address of each artifact's report. The page of an open run is drawn too often for that.
    async fn find_reports(&self, all: &[RunArtifactView]) -> Vec<Option<String>> {
        let find = async |one: &RunArtifactView| {
            if self.run.outcome.is_none() || one.files > MAX_REPORT_FILES {
                return None;
            }
            tokio::time::timeout(READ_TIMEOUT, artifact::report_url(self.visit, self.queries, one))
                .await
                .ok()?
        };
        join_all(Vec::from_iter(all.iter().take(MAX_REPORTS).map(&find))).await
    }

    pub(super) async fn artifacts(&self) -> Result<Artifacts, Problem> {
        let all = self.visit.get(ListRunArtifacts { run: self.id.to_string() }).await?;
        let may_delete = self.run.outcome.is_some() && self.queries.has_right_for_run(Right::Admin, self.id);
        let reports = self.find_reports(&all.items).await;

        let rows = html! {
            @for (index, one) in all.items.iter().enumerate() {
                @let href = url(&format!("/attempts/{}/artifacts.zip", one.attempt), [("name", one.name.as_str())]);
                tr {
                    td {
                        a href=(url(&format!("/artifacts/{}", one.attempt), [("name", one.name.as_str())])) { (artifact::title(&one.name)) }
                        @if let Some(Some(report)) = reports.get(index) { " · " a href=(report) { "Open report" } }
                    }
                    td { (one.job_name) } td { (one.files) } td { (size::format(one.size)) " · " a href=(href) { "Download" } }
                    td { @if let Some(at) = one.expires_at { (self.visit.time(at)) } @else { "with the run" } }
                    td {
                        (menu(&format!("More for {}", one.name), html! {
                            (self.provenance(one))
                            @if may_delete { (deletion::button(self.queries, self.id, &Part::Artifact(one.name.clone()), "Delete")) }
                        }))
                    }
                }
            }
        };

        let columns = ["Name", "Job", "Files", "Size", "Expires", "Actions"];
        let table =
            html! { div.card { (table("Artifacts", &columns, "No job has uploaded an artifact.", rows)) } };
        let report_button =
            match Vec::from_iter(reports.iter().flatten().filter(|url| is_named_like_report(url)))[..] {
                [] => html! {},
                [only] => html! { a.button href=(only) { "Open report" } },
                _ => html! { a.button href={ "#" (super::tabs::ARTIFACTS) } { "Reports" } },
            };
        Ok(Artifacts { count: all.items.len(), table, report_button })
    }

    pub(super) fn tests(&self) -> Markup {
        let rows = html! {
            @for (job, tests) in self.view.jobs.iter().filter_map(|job| Some((job, job.tests.as_ref()?))) {
                tr { td { a href={ "/jobs/" (job.id) } { (if job.name.is_empty() { &job.key } else { &job.name }) } } td { (tests.describe()) } }
            }
        };
        html! { div.card { (table("Tests", &["Job", "Results"], "No job has left a test report.", rows)) } }
    }

    pub(super) fn actions_used(&self) -> Markup {
        let rows = html! { @for action in &self.view.actions { tr { td { (action.uses) } td { code { (action.commit) } } } } };
        html! { @if !self.view.actions.is_empty() { (table_card("Actions used", &["Action", "Commit"], "", rows)) } }
    }
}

/// A built web application has an `index.html` too, but is no report. The address has the artifact's name and the path.
fn is_named_like_report(url: &str) -> bool {
    let url = url.to_lowercase();
    ["report", "cov", "test", "result"].iter().any(|word| url.contains(word))
}
