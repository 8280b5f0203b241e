//! The annotations, test counts, summaries and artifacts of a run's jobs, and the actions that they used.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use api::Problem;
use api::dto::AnnotationView;
use api::operations::artifacts::ListRunArtifacts;
use common::size;
use common::text::count;
use domain::{Artifact, Job, JobId, Right};
use futures::TryStreamExt;
use futures::future::join_all;
use maud::{Markup, html};
use storage::blobs::Source as _;

use super::RunPage;
use crate::artifact;
use crate::deletion::{self, Part};
use crate::fragments::job_name;
use crate::html::widgets::{card, omitted_count, table, table_card};
use crate::html::{Status, markdown};
use crate::visit::url;

const MAX_OPEN_TEST_ROWS: usize = 8;
const MAX_ANNOTATIONS: usize = 100;
/// Limits the total size and the number of job summaries on a page. Further summaries are shown as links.
const MAX_SUMMARY_BYTES: u64 = 256 * 1024;
const MAX_SUMMARY_JOBS: usize = 20;
/// How long the page waits for a summary, whose node may be unreachable.
const SUMMARY_TIMEOUT: Duration = Duration::from_secs(2);

impl RunPage<'_> {
    pub(super) fn annotations(&self) -> Markup {
        // The members of a matrix often say the same.
        let mut all = Vec::<Vec<&AnnotationView>>::new();
        let mut known = BTreeMap::new();
        for one in &self.view.annotations {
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
            let rendered = tokio::time::timeout(SUMMARY_TIMEOUT, self.render(files)).await;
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
        storage::traced::blocking(render).await
    }

    pub(super) async fn artifacts(&self) -> Result<Markup, Problem> {
        let all = self.visit.get(ListRunArtifacts { run: self.id.to_string() }).await?;
        let may_delete = self.run.outcome.is_some() && self.queries.has_right_for_run(Right::Admin, self.id);
        let rows = html! {
            @for one in &all.items {
                @let href = url(&format!("/attempts/{}/artifacts.zip", one.attempt), [("name", one.name.as_str())]);
                tr {
                    td { a href=(url(&format!("/artifacts/{}", one.attempt), [("name", one.name.as_str())])) { (artifact::title(&one.name)) } }
                    td { (one.job_name) } td { (one.files) } td { (size::format(one.size)) " · " a href=(href) { "Download" } }
                    td { @if let Some(at) = one.expires_at { (self.visit.time(at)) } @else { "with the run" } }
                    td { (self.provenance(one)) }
                    @if may_delete { td { (deletion::button(self.queries, self.id, &Part::Artifact(one.name.clone()), "Delete")) } }
                }
            }
        };
        let mut columns = vec!["Name", "Job", "Files", "Size", "Expires", "Provenance"];
        columns.extend(may_delete.then_some("Action"));
        Ok(optional_table_card("Artifacts", &columns, rows))
    }

    pub(super) fn tests(&self) -> Markup {
        let rows = html! {
            @for (job, tests) in self.view.jobs.iter().filter_map(|job| Some((job, job.tests.as_ref()?))) {
                tr { td { a href={ "/jobs/" (job.id) } { (if job.name.is_empty() { &job.key } else { &job.name }) } } td { (tests.describe()) } }
            }
        };
        let columns = ["Job", "Results"];
        let jobs = self.view.jobs.iter().filter(|job| job.tests.is_some()).count();
        if jobs <= MAX_OPEN_TEST_ROWS {
            return optional_table_card("Tests", &columns, rows);
        }
        card(
            "Tests",
            html! { details { summary.padded { "Results of " (count(jobs, "job")) } (table("Tests", &columns, "", rows)) } },
        )
    }

    pub(super) fn actions_used(&self) -> Markup {
        let rows = html! { @for action in &self.view.actions { tr { td { (action.uses) } td { code { (action.commit) } } } } };
        optional_table_card("Actions used", &["Action", "Commit"], rows)
    }
}

fn optional_table_card(title: &str, columns: &[&str], rows: Markup) -> Markup {
    if rows.0.is_empty() { rows } else { table_card(title, columns, "", rows) }
}
