//! Lists, gives and takes away the roles that do not come from a forge.

use api::dto::{self, PutRoleReply, RoleView};
use api::operations::people::{ListRoles, PutRole, RemoveRole};
use api::settings::catalog;
use api::{Answer, Problem};
use maud::{Markup, html};
use serde_json::json;

use super::PEOPLE;
use crate::forms::{Fields, FormPage, Submit, warn_or_redirect};
use crate::fragments::granted_repos;
use crate::html::widgets::list_card;
use crate::html::{Page, Section};
use crate::reply;
use crate::settings::fields::inputs;
use crate::visit::{Form, Visit, url};

const PRINCIPAL_HINT: &str =
    "The name of a person who has signed in, or group:NAME for an organisation, team or group.";

const ROLES: [(&str, &str); 5] = [
    ("viewer", "viewer: reads runs"),
    ("developer", "developer: also controls runs"),
    ("maintainer", "maintainer: also changes settings"),
    ("operator", "operator: manages nodes and the queue"),
    ("administrator", "administrator: does everything"),
];

pub(super) fn give_url(who: &str, role: &str) -> String {
    url("/people/roles/give", [("who", who), ("role", role)])
}

pub(super) async fn list(visit: &Visit) -> Result<Markup, Problem> {
    let all = visit.get(ListRoles {}).await?.items;
    let rows = html! {
        @for one in &all {
            @let who = one.who.as_str();
            @let role = one.role.as_str();
            li.row {
                div.grow { strong { (who) } div.muted { (role) " " (granted_repos(&one.repos, one.ad_hoc)) } }
                div.actions {
                    @if one.ad_hoc || !one.repos.is_empty() {
                        a.button href=(give_url(who, role)) aria-label={ "Change " (role) " of " (who) } { "Change" }
                    }
                    a.button href=(url("/people/roles/take", [("who", who), ("role", role)]))
                        aria-label={ "Take away " (role) " from " (who) } { "Take away" }
                }
            }
        }
    };
    let if_empty = "None. People have the roles that their forge gives them.";
    Ok(list_card("Roles", if_empty, rows, html! { a.button href=(give_url("", "")) { "Give role" } }))
}

/// Returns the role that the query selects.
async fn selected(visit: &Visit) -> Result<Option<RoleView>, Problem> {
    let all = visit.get(ListRoles {}).await?.items;
    Ok(all.into_iter().find(|one| one.who == visit.query("who") && one.role.as_str() == visit.query("role")))
}

pub(crate) async fn give_dialog(visit: &Visit, fields: Fields<'_>) -> Result<Page, Problem> {
    let stored = selected(visit).await?;
    let body = html! {
        (fields.text("who", "Person or group", PRINCIPAL_HINT, visit.query("who")))
        (fields.choice("role", "Role", &ROLES, visit.query("role")))
        (inputs(&catalog::ROLE, &["repos", "ad_hoc"], &json!(stored), fields))
    };
    let action = if stored.is_some() { "Change role" } else { "Give role" };
    let title = action.to_owned();
    let submit = Submit::Primary(action);
    Ok(FormPage { section: Some(Section::Admin), title, body, submit, back: PEOPLE.path }
        .render(visit, fields))
}

pub(crate) async fn give(visit: &Visit, form: &Form) -> Answer {
    Ok(match put(visit, form).await {
        Ok(PutRoleReply { who, warnings }) => {
            warn_or_redirect(visit, Section::Admin, &format!("{who} has the role"), &warnings, PEOPLE.path)
        }
        Err(problem) => {
            visit.show_refusal(&give_dialog(visit, Fields::refused(form, &problem)).await?, &problem)
        }
    })
}

async fn put(visit: &Visit, form: &Form) -> Result<PutRoleReply, Problem> {
    let required = |field| form.optional(field).ok_or_else(|| Problem::invalid(field, "must not be empty"));
    let who = required("who")?;
    let role = required("role")?;
    let old = selected(visit).await?;

    // Only the role whose repositories the form has shown may lose any.
    let was_shown = old.as_ref().is_some_and(|old| old.who == who && old.role.as_str() == role);
    let grant = dto::PutRole {
        repos: form.list("repos"),
        ad_hoc: form.is_checked("ad_hoc"),
        add: !was_shown,
        must_exist: false,
    };
    let given = visit.post(PutRole { who, role: role.clone() }, form, &grant).await?;

    if let Some(old) = old.filter(|old| old.who != given.who || old.role.as_str() != role) {
        visit.post(RemoveRole { role: old.role.as_str().to_owned(), who: old.who }, form, &()).await?;
    }
    Ok(given)
}

pub(crate) async fn take_dialog(visit: &Visit) -> Result<Page, Problem> {
    let one = selected(visit).await?.ok_or_else(|| Problem::not_found("such", &"role"))?;
    let page = FormPage {
        section: Some(Section::Admin),
        title: format!("Take the role {} from {}?", one.role.as_str(), one.who),
        body: html! { p { "This applies at once, also to their tokens. The roles that their forge gives them stay." } },
        submit: Submit::Danger("Take away"),
        back: PEOPLE.path,
    };
    Ok(page.render(visit, Fields::STORED))
}

pub(crate) async fn take(visit: &Visit, form: &Form) -> Answer {
    let [role, who] = ["role", "who"].map(|name| visit.query(name).to_owned());
    visit.post(RemoveRole { role, who }, form, &()).await?;
    Ok(reply::redirect(PEOPLE.path))
}
