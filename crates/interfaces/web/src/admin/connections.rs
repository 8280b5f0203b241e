//! Lists, checks and removes the connections to forges and identity providers.

use api::dto::{ConnectionKindName, ConnectionView};
use api::operations::account::GetMe;
use api::operations::connections::{CheckConnection, ListConnections, RemoveConnection};
use api::{Answer, OrProblem as _, Problem};
use maud::{Markup, html};

use super::CONNECTIONS;
use super::connection_form::KINDS;
use crate::forms::{Fields, FormPage, Submit, post_button};
use crate::html::widgets::{card, fact, message, tags_or};
use crate::html::{Page, Section, Status};
use crate::reply;
use crate::visit::{Form, Visit};

pub(crate) async fn page(visit: &Visit) -> Result<Page, Problem> {
    let all = visit.get(ListConnections {}).await?.items;
    let add = html! {
        p.padded { "People sign in with a connected forge and enable its repositories. OpenID Connect is only for signing in." }
        div.more.actions { (kind_buttons()) }
    };
    let body = html! { @for one in &all { (connection(visit, one)) } (card("Add a connection", add))
        p.muted { "Without a connection, you can " a href=(super::stored::edit_url(&api::settings::catalog::REPO, "")) { "add a repository by its URL" } "." }
    };
    Ok(CONNECTIONS.page(body).live())
}

pub(super) fn kind_buttons() -> Markup {
    html! { @for (kind, name) in KINDS { a.button href={ "/connections/new?kind=" (name) } { (kind.title()) } } }
}

fn connection(visit: &Visit, one: &ConnectionView) -> Markup {
    let state = match one.problem {
        Some(_) => Status::Failed.pill_with("Failing"),
        None => Status::Succeeded.pill_with("Working"),
    };
    let body = html! {
        @if let Some(problem) = &one.problem {
            p.padded.error { @if let Some(at) = one.problem_since { "Began to fail " (visit.time(at)) ": " } (problem) }
        }
        dl.facts {
            (fact("State", state))
            (fact(one.kind.title(), html! { code { (one.url) } }))
            (fact("Who may sign in", tags_or(&one.groups, "Nobody")))
            @if one.kind != ConnectionKindName::Oidc {
                (fact("Enabled repositories", one.repos))
                (fact("Enables all of", tags_or(&one.enable_all, "None")))
            }
            (fact("Callback URL", html! { code { (visit.api.connector.callback_url(&one.name)) } }))
        }
        div.more.actions {
            a.button href={ "/connections/" (one.name) "/edit" } aria-label={ "Change " (one.name) } { "Change" }
            (post_button(visit, &format!("/connections/{}/check", one.name), "Check"))
            @if let Some(app) = &one.app_url { (install_button(&format!("{app}/installations/new"))) }
            a.button href={ "/connections/" (one.name) "/remove" } aria-label={ "Remove " (one.name) } { "Remove" }
        }
    };
    html! { div id={ "connection-" (one.name) } { (card(&one.name, body)) } }
}

/// The URL comes from the forge, so it becomes a link only if it leads to a web page.
pub(super) fn install_button(url: &str) -> Markup {
    html! { @if url.starts_with("https://") || url.starts_with("http://") { a.button href=(url) { "Install the App" } } }
}

/// Catches up with the leader first, so that a form does not start from old settings.
pub(super) async fn find(visit: &Visit, name: &str) -> Result<ConnectionView, Problem> {
    visit.api.store.linearizable().await.or_problem()?;
    let all = visit.get(ListConnections {}).await?.items;
    all.into_iter().find(|one| one.name == name).ok_or_else(|| Problem::not_found("connection", &name))
}

pub(crate) async fn remove_dialog(visit: &Visit, name: &str) -> Result<Page, Problem> {
    let one = find(visit, name).await?;
    let me = visit.get(GetMe {}).await?;
    let body = html! {
        p { "The people who sign in with it are removed, with their tokens and roles." }
        @if one.repos > 0 {
            p { "Its repositories (" (one.repos) ") stay registered, but can no longer be fetched with its credentials." }
        }
        @if me.person.is_some_and(|person| person.connection == name) {
            p.notice.held { "You are one of these people. You will need another way to sign in, such as an admin token." }
        }
    };
    let title = format!("Remove {name}?");
    let submit = Submit::Danger("Remove");
    Ok(FormPage { section: Some(Section::Admin), title, body, submit, back: CONNECTIONS.path }
        .render(visit, Fields::STORED))
}

pub(crate) async fn remove(visit: &Visit, name: &str, form: &Form) -> Answer {
    visit.post(RemoveConnection { connection: name.to_owned() }, form, &()).await?;
    Ok(reply::redirect(CONNECTIONS.path))
}

pub(crate) async fn check(visit: &Visit, name: &str, form: &Form) -> Answer {
    let results =
        visit.post(CheckConnection { connection: name.to_owned(), repo: None }, form, &()).await?.items;
    let rows = html! {
        @for one in &results {
            li.row {
                div.grow { strong { (one.name) } @if !one.detail.is_empty() { div.muted { (message(&one.detail)) } } }
                (match one.outcome.as_str() {
                    "passed" => Status::Succeeded.pill_with("Passed"),
                    "warning" => Status::Held.pill_with("Warning"),
                    _ => Status::Failed.pill(),
                })
            }
        }
    };
    Ok(visit.show(&CONNECTIONS.page(card(&format!("Checks of {name}"), html! { ul.rows { (rows) } }))))
}
