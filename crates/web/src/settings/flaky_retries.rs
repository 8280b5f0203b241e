//! The switch for retrying jobs whose failed tests are known to be flaky.

use api::operations::repos::PutRepo;
use api::{Answer, dto};
use domain::{Right, Subject};
use maud::{Markup, html};

use super::Repository;
use crate::forms::post_button;
use crate::html::widgets::card;
use crate::reply;
use crate::visit::{Form, Visit};

// The values of the query parameter `form`.
pub(super) const TURN_ON: &str = "retry-flaky";
pub(super) const TURN_OFF: &str = "stop-retrying-flaky";

pub(super) fn render(visit: &Visit, repo: &Repository) -> Markup {
    let (state, form, label) = match repo.view.retry_flaky {
        true => ("Retries are on", TURN_OFF, "Turn off retries"),
        false => ("Retries are off", TURN_ON, "Turn on retries"),
    };
    let may_change = visit.queries().has_right(Right::Admin, Subject::Cluster);
    let body = html! {
        div.row {
            div.grow {
                strong { (state) }
                div.muted {
                    "Retry a job once if all its failed tests are known to be flaky. "
                    "Deployments and jobs in a concurrency group are never retried."
                    @if !may_change { " An administrator of the cluster can change this." }
                }
            }
            @if may_change { div.actions { (post_button(visit, &repo.form_url(form, ""), label)) } }
        }
    };
    card("Flaky tests", body)
}

pub(super) async fn switch(visit: &Visit, repo: &Repository, form: &Form, is_on: bool) -> Answer {
    let clone_url = repo.view.clone_url.clone();
    let body = dto::PutRepo { clone_url, retry_flaky: Some(is_on), ..dto::PutRepo::default() };
    Box::pin(visit.post(PutRepo { repo: repo.name.to_string() }, form, &body)).await?;
    Ok(reply::redirect(&repo.settings_url()))
}
