//! Shows what it takes to move repositories from their forge's own Actions, and moves them.

use api::dto::{self, MigrationState, MigrationView, Readiness};
use api::operations::forge_repos::ListForgeRepos;
use api::operations::migrations::{GetMigration, PutMigration};
use api::{Answer, Problem};
use futures::future::join_all;
use maud::{Markup, html};

use crate::html::widgets::{card, empty, fact, message, options, table, tags};
use crate::html::{Page, Section, Status};
use crate::visit::{Form, Visit, url};

const TITLE: &str = "Move from GitHub Actions";
/// Each repository is fetched for the page.
const REPOS_PER_PAGE: usize = 10;

type Report = (String, Result<MigrationView, Problem>);

pub(super) fn link(connection: &str, target: &str) -> String {
    url("/migrate", [("connection", connection), ("target", target)])
}

/// The repositories that the page's address selects.
#[derive(Default)]
struct Selection {
    connection: String,
    repos: Vec<String>,
    has_more: bool,
}

async fn select(visit: &Visit) -> Result<Selection, Problem> {
    let queries = visit.queries();
    let target = visit.query("target").trim();
    let forges = queries.own_forges();
    let connection = forges.iter().find(|name| **name == visit.query("connection")).or(forges.first());
    let Some(connection) = connection.filter(|_| !target.is_empty()).map(|name| (*name).to_owned()) else {
        return Ok(Selection::default());
    };
    let Some(owner) = dto::migration_owner(target) else {
        return Ok(Selection { connection, repos: vec![target.to_owned()], has_more: false });
    };
    let all = visit.get(ListForgeRepos { connection: connection.clone() }).await?.items;
    let after = visit.query("after").to_lowercase();
    let mut names = all
        .into_iter()
        .filter(|repo| repo.belongs_to(owner) && repo.name.to_lowercase() > after)
        .map(|repo| repo.name);
    let repos = names.by_ref().take(REPOS_PER_PAGE).collect();
    Ok(Selection { connection, repos, has_more: names.next().is_some() })
}

/// The page is not live, because each request for it asks the forge.
pub(super) async fn page(visit: &Visit) -> Result<Page, Problem> {
    let selection = select(visit).await?;
    let plan = async |repo: &String| {
        (
            repo.clone(),
            visit.get(GetMigration { connection: selection.connection.clone(), repo: repo.clone() }).await,
        )
    };
    Ok(render(visit, &selection, &join_all(selection.repos.iter().map(plan)).await, false))
}

/// Moves the repositories that the form names, which are those that its page has shown.
pub(super) async fn submit(visit: &Visit, form: &Form) -> Answer {
    let selection = Selection { repos: form.list("repos"), ..select(visit).await? };
    let shadow = form.get("mode") != "move";
    let body = dto::PutMigration { shadow, secrets: shadow && form.is_checked("secrets") };
    let mut reports = Vec::new();
    for repo in selection.repos.iter().take(REPOS_PER_PAGE) {
        let put = PutMigration { connection: selection.connection.clone(), repo: repo.clone() };
        reports.push((repo.clone(), visit.post(put, form, &body).await));
    }
    Ok(visit.show(&render(visit, &selection, &reports, true)))
}

fn render(visit: &Visit, selection: &Selection, reports: &[Report], is_done: bool) -> Page {
    let queries = visit.queries();
    let target = visit.query("target");
    let forges = queries.own_forges();
    let planned =
        Vec::from_iter(reports.iter().filter(|(_, report)| report.is_ok()).map(|(name, _)| name.as_str()));
    let next = selection.repos.last().filter(|_| selection.has_more);
    let body = html! {
        div.heading { h1 { (TITLE) } }
        @if forges.is_empty() {
            div.card { (empty("Sign in with a connected forge to move its repositories.")) }
        } @else {
            form.filters action="/migrate" {
                label.field { "Repository or organisation" input name="target" value=(target) placeholder="acme/web" required; }
                @if forges.len() > 1 {
                    label.field { "Forge" select name="connection" { (options(forges.iter().map(|name| (*name, *name)), &selection.connection)) } }
                }
                button { "Show the plan" }
            }
            @if reports.is_empty() && !target.is_empty() { div.card { (empty("You can enable no repository there.")) } }
        }
        @for (name, report) in reports {
            (card(name, match report {
                Ok(view) => describe(view, is_done),
                Err(problem) => html! { p.padded.error role="alert" { (problem.detail) } },
            }))
        }
        @if !planned.is_empty() { (choice(visit, &planned)) }
        @if let Some(last) = next {
            div.actions { a.button href=(url("/migrate", [("connection", &*selection.connection), ("target", target), ("after", last)])) { "Next repositories" } }
        }
    };
    Page::new(Section::Repos, TITLE, body)
}

fn choice(visit: &Visit, repos: &[&str]) -> Markup {
    let which =
        if let [only] = repos { (*only).to_owned() } else { format!("these {} repositories", repos.len()) };
    let body = html! {
        form method="post" {
            (visit.hidden_fields())
            input type="hidden" name="repos" value=(repos.join("\n"));
            p.padded {
                "Both choices copy variables, environments and run numbers. In shadow, runs send no statuses, skip "
                "deployments, and get a token that only reads."
            }
            div.more.actions {
                label.check { input type="checkbox" name="secrets"; "Give runs in shadow the secrets" }
                button name="mode" value="shadow" { "Run in shadow" }
                button.primary name="mode" value="move" { "Move here" }
            }
        }
    };
    card(&format!("Move {which}"), body)
}

fn describe(view: &MigrationView, is_done: bool) -> Markup {
    let secret = |one: &dto::MissingSecretView| {
        one.environment.as_ref().map_or_else(|| one.name.clone(), |of| format!("{of}/{}", one.name))
    };
    let secrets = Vec::from_iter(view.secrets.iter().map(secret));
    let is_known = view.state != MigrationState::NotEnabled;
    html! {
        dl.facts {
            (fact("State", html! { @if is_known { a href={ "/repos/" (view.repo) } { (view.state.describe()) } } @else { (view.state.describe()) } }))
            @if !view.copies.is_empty() { (fact(if is_done { "Copied" } else { "To copy" }, view.copies.join(", "))) }
            @if !secrets.is_empty() {
                (fact("Secrets to enter", html! { (tags(secrets.iter().map(String::as_str))) @if is_known { a href={ "/settings/" (view.repo) } { "Enter them" } } }))
            }
        }
        @if view.workflows.is_empty() { (empty("Its default branch has no workflows.")) } @else {
            ul.rows {
                @for workflow in &view.workflows {
                    li.row {
                        div.grow { strong { (workflow.path) } @for note in &workflow.notes { div.muted { (message(note)) } } }
                        (match workflow.readiness {
                            Readiness::Runs => Status::Succeeded,
                            Readiness::Needs => Status::Held,
                            Readiness::Stays => Status::Failed,
                        }.pill_with(workflow.readiness.describe()))
                    }
                }
            }
        }
        @if view.state == MigrationState::Shadow || !view.comparison.is_empty() { (comparison(view)) }
        @for warning in &view.warnings { p.more { strong { "Warning: " } (message(warning)) } }
    }
}

fn comparison(view: &MigrationView) -> Markup {
    let rows = html! { @for one in &view.comparison { tr { td { (one.path) } @for cell in one.cells() { td { (cell) } } } } };
    let columns = ["Workflow", "Runs", "Same verdict", "Time here", "Time in the forge", "Not compared"];
    html! {
        (table(&format!("Runs of {} in shadow", view.repo), &columns, "No commit has a finished run both here and in the forge yet.", rows))
        @for one in view.comparison.iter().flat_map(|workflow| &workflow.differences) {
            p.more {
                code { (one.commit.get(..8).unwrap_or_default()) } ": " a href={ "/runs/" (one.run) } { (one.conclusion) " here" } ", but "
                // The URL comes from the forge.
                @if one.forge_url.starts_with("https://") || one.forge_url.starts_with("http://") {
                    a href=(one.forge_url) { (one.forge_conclusion) " in the forge" }
                } @else { (one.forge_conclusion) " in the forge" }
            }
        }
    }
}
