//! The settings of a repository as a whole: its link to the forge, who may read it, and disabling it.

use api::dto::{RepoSwitch, Visibility, WorkflowView};
use api::operations::credential_checks::CheckCredentials;
use api::operations::forge_repos::{DisableRepo, EnableRepo};
use api::operations::repos::{ListWorkflows, PutVisibility, SwitchRepo};
use api::{Answer, Code, Problem};
use maud::{Markup, html};

use super::{Repository, options};
use crate::forms::{self, Fields, FormPage, Submit, post_button, warn_or_redirect};
use crate::html::widgets::{card, fact, tags_or, warnings};
use crate::html::{Page, Section};
use crate::visit::{Form, Visit, url};
use crate::{contacts, reply};

// The values of the query parameter `form`.
pub(super) const VISIBILITY: &str = "visibility";
pub(super) const DISABLE: &str = "disable";
pub(super) const CHECK_CREDENTIALS: &str = "check-credentials";
pub(super) const REPAIR_WEBHOOK: &str = "repair-webhook";
pub(super) const ENABLE_WORKFLOW: &str = "enable-workflow";
pub(super) const DISABLE_WORKFLOW: &str = "disable-workflow";

pub(super) fn cards(visit: &Visit, repo: &Repository) -> Markup {
    let connection = repo.view.connection.as_deref();
    let queries = visit.queries();
    let is_disabled = queries.inactivity(repo.id) == Some(cluster_state::Inactivity::Disabled);
    let forge = html! {
        (contacts::facts(visit, &repo.view))
        dl.facts {
            @if connection.is_some() {
                (fact("Clone URL", html! { code { (repo.view.clone_url) } }))
                (fact("Protected by the forge", tags_or(&repo.view.forge_protected_branches, "None")))
            } @else {
                (fact("Webhook path", html! { code { (visit.api.public_origin_and_path().1) "/v1/hooks/" (repo.name) } }))
            }
        }
        div.more.actions {
            (post_button(visit, &repo.form_url(CHECK_CREDENTIALS, ""), "Try credentials"))
            @if connection.is_some_and(|name| queries.own_forges().contains(&name)) {
                (post_button(visit, &repo.form_url(REPAIR_WEBHOOK, ""), if is_disabled { "Enable" } else { "Repair webhook" }))
            }
            @if connection.is_some() && !is_disabled { a.button href=(repo.form_url(DISABLE, "")) { "Disable" } }
            (options::remove_button(visit, repo))
        }
    };
    let (state, readers, label) = match repo.view.public {
        true => {
            ("Public", "Anyone can read its runs, logs and artifacts, without signing in.", "Make private")
        }
        false => ("Private", "Only people and tokens with a role see it.", "Make public"),
    };
    let visibility = html! {
        div.row {
            div.grow { strong { (state) } div.muted { (readers) } }
            div.actions { a.button href=(repo.form_url(VISIBILITY, "")) { (label) } }
        }
    };
    html! { (card("Visibility", visibility)) div #forge { (card("Forge", forge)) } }
}

pub(super) fn visibility_dialog(visit: &Visit, repo: &Repository) -> Page {
    let (title, body, submit) = if repo.view.public {
        let body = html! { p { "Only people and tokens with a role can then see it." } };
        (format!("Make {} private?", repo.name), body, Submit::Primary("Make private"))
    } else {
        let body = html! {
            p { "Anyone who can reach this cluster can then read its runs, logs and artifacts without signing in, also the past ones." }
            p { "Its settings stay hidden, but logs show whatever jobs print." }
            p { "Unless it is public in the forge, this needs an administrator of the cluster." }
            input type="hidden" name="public" value="true";
        };
        (format!("Make {} public?", repo.name), body, Submit::Danger("Make public"))
    };
    FormPage { section: Some(Section::Repos), title, body, submit, back: &repo.settings_url() }
        .render(visit, Fields::STORED)
}

pub(super) async fn set_visibility(visit: &Visit, repo: &Repository, form: &Form) -> Answer {
    let visibility = Visibility { public: form.get("public") == "true" };
    visit.post(PutVisibility { repo: repo.name.to_string() }, form, &visibility).await?;
    Ok(reply::redirect(&repo.settings_url()))
}

/// Renders the button that switches a workflow off or on.
pub(crate) fn workflow_switch(visit: &Visit, repo: &str, workflow: &WorkflowView) -> Markup {
    let (form, label) =
        if workflow.disabled { (ENABLE_WORKFLOW, "Enable") } else { (DISABLE_WORKFLOW, "Disable") };
    post_button(visit, &url(&format!("/settings/{repo}"), [("form", form), ("name", &workflow.path)]), label)
}

pub(super) async fn switch_workflow(visit: &Visit, repo: &Repository, form: &Form, enabled: bool) -> Answer {
    let switch = RepoSwitch { enabled, workflow: Some(super::exact_query(visit, "name").to_owned()) };
    let switched = visit.post(SwitchRepo { repo: repo.name.to_string() }, form, &switch).await?;
    let next = format!("/repos/{}", repo.name);
    if enabled {
        return Ok(reply::redirect(&next));
    }
    let path = switched.workflow.unwrap_or_default();
    let all = visit.get(ListWorkflows { repo: repo.name.to_string() }).await?.items;
    let warnings = WorkflowView::shared_status_warnings(&all, &path);
    Ok(warn_or_redirect(visit, Section::Repos, &format!("{path} is disabled"), &warnings, &next))
}

fn connection(repo: &Repository) -> Result<String, Problem> {
    let missing =
        || Problem::new(Code::Conflict, format!("{} was not enabled through a connection", repo.name));
    repo.view.connection.clone().ok_or_else(missing)
}

pub(super) fn disable_dialog(visit: &Visit, repo: &Repository) -> Result<Page, Problem> {
    let body = html! {
        p { "It then starts no runs, and its webhook in " (connection(repo)?) " is removed. Runs that have begun go on." }
        p { "It keeps its runs, secrets, environments and all other settings, for when you enable it again." }
    };
    let title = format!("Disable {}?", repo.name);
    let back = &repo.settings_url();
    Ok(FormPage { section: Some(Section::Repos), title, body, submit: Submit::Danger("Disable"), back }
        .render(visit, Fields::STORED))
}

pub(super) async fn disable(visit: &Visit, repo: &Repository, form: &Form) -> Answer {
    let operation = DisableRepo { connection: connection(repo)?, repo: repo.name.to_string() };
    let disabled = visit.post(operation, form, &()).await?;
    Ok(warn_or_redirect(
        visit,
        Section::Repos,
        &format!("{} is disabled", repo.name),
        &disabled.warnings,
        "/repos",
    ))
}

pub(super) async fn check_credentials(visit: &Visit, repo: &Repository, form: &Form) -> Answer {
    let check = visit.post(CheckCredentials { repo: repo.name.to_string() }, form, &()).await?;
    let body = html! {
        @match &check.fetch_error {
            Some(error) => p.notice.failed role="alert" { "Cannot fetch the repository: " (error) },
            None => p.notice.succeeded { "The repository can be fetched." },
        }
        @match &check.status_error {
            Some(error) => p.notice.failed role="alert" { "Cannot set commit statuses: " (error) },
            None if repo.view.statuses.is_none() => p { "This repository sends no commit statuses." },
            None => p.notice.succeeded { "The token for commit statuses is accepted." },
        }
        @if let Some(error) = &check.comment_error { p.notice.failed role="alert" { "Cannot comment on pull requests: " (error) } }
        @if check.fetch_error.is_some() || check.status_error.is_some() || check.comment_error.is_some() {
            @match &repo.view.connection {
                Some(name) => p { "An administrator of the cluster can replace the credentials of the connection " (name) "." },
                None => p { "An administrator of the cluster can replace the credentials under Registration." },
            }
        }
    };
    Ok(forms::result(
        visit,
        Section::Repos,
        &format!("Credentials of {}", repo.name),
        body,
        &repo.settings_url(),
    ))
}

pub(super) async fn repair_webhook(visit: &Visit, repo: &Repository, form: &Form) -> Answer {
    let operation = EnableRepo { connection: connection(repo)?, repo: repo.name.to_string() };
    let enabled = visit.post(operation, form, &()).await?;
    let body = html! {
        @if enabled.warnings.is_empty() { p.notice.succeeded { "The webhook is set up." } }
        (warnings(&enabled.warnings))
    };
    // The name changes if the repository was renamed in the forge.
    let title = format!("Webhook of {}", enabled.name);
    let next = format!("/settings/{}", enabled.name);
    Ok(forms::result(visit, Section::Repos, &title, body, &next))
}
