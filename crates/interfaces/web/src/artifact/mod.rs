//! The page with an artifact's folders and files. A file opens in a sandbox, at another address.

pub(crate) mod content;
pub(super) mod sandbox;

use api::Answer;
use api::artifact_files::{ArtifactFiles, Folder, Ticket, is_zip};
use api::dto::RunArtifactView;
use api::query::RunQueries;
use common::size;
use common::text::count;
use domain::AttemptId;
use maud::{Markup, html};

use crate::fragments::{job_name, run_link};
use crate::html::widgets::table;
use crate::html::{Page, Section};
use crate::reply::{self, no_page};
use crate::visit::{Visit, encode, form_value, parse, url};

/// A file or a folder of an artifact.
#[derive(Clone, Copy)]
struct Location<'a> {
    attempt: AttemptId,
    artifact: &'a str,
    path: &'a str,
}

impl Location<'_> {
    /// Returns the lasting address, which needs a session.
    fn url(self, query: Option<(&str, &str)>) -> String {
        let path = format!("/artifacts/{}/{}", self.attempt, encode_path(self.path));
        url(path.trim_end_matches('/'), [("name", self.artifact)].into_iter().chain(query))
    }

    fn child_url(self, name: &str, query: Option<(&str, &str)>) -> String {
        Location { path: format!("{}/{name}", self.path).trim_matches('/'), ..self }.url(query)
    }
}

fn encode_path(path: &str) -> String {
    Vec::from_iter(path.split('/').map(encode)).join("/")
}

pub(super) fn title(artifact: &str) -> &str {
    if artifact.is_empty() { "Kept files" } else { artifact }
}

/// Returns the address of an artifact's `index.html`. None if it has none, or cannot be read.
pub(super) async fn report_url(visit: &Visit, queries: &RunQueries, one: &RunArtifactView) -> Option<String> {
    let attempt = one.attempt.parse().ok()?;
    let files = ArtifactFiles::open(&visit.api, &queries.runs(&visit.api), attempt, &one.name).await.ok()?;
    let report = files.list("", "").await.ok()??.report?;
    Some(Location { attempt, artifact: &one.name, path: "" }.child_url(&report, None))
}

/// Lists a folder, or leads to a file. `rest` is `JOB/ATTEMPT/PATH`.
pub(super) async fn open(visit: &Visit, rest: &str) -> Answer {
    let (job, rest) = rest.split_once('/').ok_or_else(no_page)?;
    let (number, path) = rest.split_once('/').unwrap_or((rest, ""));
    let attempt = AttemptId { job: parse("job", job)?, number: parse("attempt", number)? };
    let artifact = form_value(&visit.request.query, "name");
    let files = ArtifactFiles::open(&visit.api, &visit.runs(), attempt, artifact).await?;
    let response = if visit.query("download") == "true" {
        sandbox::download(&files, path).await?
    } else if let Some(folder) = files.list(path, form_value(&visit.request.query, "from")).await? {
        visit.show(&folder_page(&files, Location { attempt, artifact, path }, &folder))
    } else {
        let ticket = Ticket::issue(visit.session().ok(), attempt, artifact, api::now());
        reply::redirect(&sandbox::url(&ticket, path))
    };
    // If a browser sent the cookie for a report, that report could otherwise embed the files of other artifacts.
    Ok(reply::with_header(response, reply::RESOURCE_POLICY, "same-origin"))
}

fn folder_page(files: &ArtifactFiles, here: Location<'_>, folder: &Folder) -> Page {
    let job = here.attempt.job;
    let name = here.path.rsplit('/').find(|name| !name.is_empty()).unwrap_or(title(here.artifact));
    let zip = url(&format!("/attempts/{}/artifacts.zip", here.attempt), [("name", here.artifact)]);
    let body = html! {
        p.crumbs.muted {
            (run_link(&files.queries, job.run)) " / "
            a href={ "/jobs/" (job) } { (files.queries.job(job).map_or("Job", job_name)) }
            (parent_links(here))
        }
        div.heading {
            h1 { (name) " " span.muted { (count(folder.files, "file")) } }
            div.actions {
                @if let Some(report) = &folder.report {
                    a.button.primary href=(here.child_url(report, None)) title=(report) { "Open report" }
                }
                a.button href=(zip) { "Download artifact" }
            }
        }
        section.card.files {
            (table("Files", &["Name", "Size", "Action"], "There are no files here.", rows(here, folder)))
            @if let Some(next) = &folder.next {
                p.more { a href=(here.url(Some(("from", next)))) { "Next files" } }
            }
            @if folder.unusable_names > 0 {
                p.more { "Not listed: " (count(folder.unusable_names, "file")) " whose path is repeated or leads out of the zip." }
            }
        }
    };
    Page::new(Section::Runs, format!("{name} · Artifact"), body)
}

fn parent_links(here: Location<'_>) -> Markup {
    let link = |path: &str, name: &str| {
        let href = Location { path, ..here }.url(None);
        html! { " / " a href=(href) { (name) } }
    };
    html! {
        @if !here.path.is_empty() { (link("", title(here.artifact))) }
        @for (end, _) in here.path.match_indices('/') {
            @let path = &here.path[..end];
            (link(path, path.rsplit('/').next().unwrap_or(path)))
        }
    }
}

fn rows(here: Location<'_>, folder: &Folder) -> Markup {
    let mut entries = Vec::from_iter(&folder.entries);
    entries.sort_by_key(|(name, _)| !name.ends_with('/') && !is_zip(name));
    html! {
        @for (name, entry) in entries {
            @let is_folder = name.ends_with('/');
            tr {
                td.long {
                    a href=(here.child_url(name, None)) { (name) }
                    @if is_folder { " " span.muted { (count(entry.files, "file")) } }
                }
                td.number { (size::format(entry.bytes)) }
                td { @if !is_folder { a href=(here.child_url(name, Some(("download", "true")))) { "Download" } } }
            }
        }
    }
}
