//! Lists, changes, removes and tests the notification rules of a repository.

use api::dto::{NotifyOn, PutRule, PutRuleReply, RuleView};
use api::operations::notifications::{
    ListNotificationRules, PutNotificationRule, RemoveNotificationRule, TestNotificationRule,
};
use api::settings::catalog;
use api::{Answer, Problem};
use common::text::count;
use maud::{Markup, html};
use serde_json::json;

use super::Repository;
use crate::forms::{self, Fields, FormPage, Submit, new_name, post_button};
use crate::html::widgets::{self, list_card};
use crate::html::{Page, Section};
use crate::reply;
use crate::settings::fields::inputs;
use crate::visit::{Form, Visit};

// The values of the query parameter `form`.
pub(super) const EDIT: &str = "rule";
pub(super) const REMOVE: &str = "remove-rule";
pub(super) const TEST: &str = "test-rule";

/// Each occasion with its field and label.
const OCCASIONS: [(NotifyOn, &str, &str); 3] = [
    (NotifyOn::Failure, "on_failure", "When a run fails"),
    (NotifyOn::Recovery, "on_recovery", "When a run succeeds after a failure"),
    (NotifyOn::Approval, "on_approval", "When a deployment waits for its reviewers"),
];

const FORMATS: [(&str, &str); 5] = [
    ("standard", "Signed JSON"),
    ("slack", "Slack"),
    ("mattermost", "Mattermost"),
    ("teams", "Microsoft Teams"),
    ("matrix", "Matrix"),
];

async fn rules(visit: &Visit, repo: &Repository) -> Result<Vec<RuleView>, Problem> {
    Ok(visit.get(ListNotificationRules { repo: Some(repo.name.to_string()) }).await?.items)
}

pub(super) async fn list(visit: &Visit, repo: &Repository) -> Result<Markup, Problem> {
    let all = rules(visit, repo).await?;
    let rows = html! {
        @for rule in &all {
            li.row {
                div.grow {
                    strong { (rule.name) }
                    div.muted {
                        (describe(rule))
                        @if let Some(at) = rule.last_sent_at { " · Last sent " (visit.time(at)) }
                    }
                    @if let Some((error, at)) = rule.last_error.as_ref().zip(rule.last_error_at) {
                        div.error { "Failed " (visit.time(at)) ": " (error) }
                    }
                }
                div.actions {
                    (post_button(visit, &repo.form_url(TEST, &rule.name), "Send test"))
                    a.button href=(repo.form_url(EDIT, &rule.name)) aria-label={ "Change " (rule.name) } { "Change" }
                    a.button href=(repo.form_url(REMOVE, &rule.name)) aria-label={ "Remove " (rule.name) } { "Remove" }
                }
            }
        }
    };
    Ok(list_card(
        "Notifications",
        "None.",
        rows,
        html! { a.button href=(repo.form_url(EDIT, "")) { "Add notification" } },
    ))
}

fn describe(rule: &RuleView) -> String {
    let mut parts = vec![match &rule.server {
        Some(server) => format!("Webhook to {server}"),
        None => format!("Mail to {}", rule.mail.join(", ")),
    }];
    let occasions = OCCASIONS.iter().filter(|(on, ..)| rule.occasions().contains(on));
    parts.extend(occasions.map(|(_, _, label)| (*label).to_owned()));
    if !rule.branches.is_empty() {
        parts.push(format!("Only for {}", rule.branches.join(", ")));
    }
    if rule.pending > 0 {
        parts.push(format!("{} waiting", count(rule.pending as usize, "message")));
    }
    parts.join(" · ")
}

pub(super) async fn dialog(visit: &Visit, repo: &Repository, fields: Fields<'_>) -> Result<Page, Problem> {
    let name = visit.query("name");
    let all = rules(visit, repo).await?;
    let stored = all.iter().find(|rule| rule.name == name);
    if stored.is_none() && !name.is_empty() {
        return Err(Problem::not_found("notification rule", &name));
    }
    let url_hint = match stored.and_then(|rule| rule.server.as_ref()) {
        Some(server) => {
            format!("Enter the whole URL again. The signing secret stays if it is still on {server}.")
        }
        None => "A public address. The URL is never shown again.".to_owned(),
    };
    let described = |names: &[&str]| inputs(&catalog::REPO_NOTIFICATION, names, &json!(stored), fields);
    let body = html! {
        p.muted { "In " (repo.name) }
        (fields.name(stored.is_none(), "Letters, digits, dots, _ and -, such as team-chat."))
        (fields.text("url", "Send webhooks to", &url_hint, ""))
        (fields.choice("format", "Format of the webhooks", &FORMATS, stored.and_then(|rule| rule.format.as_deref()).unwrap_or("standard")))
        (described(&["mail"]))
        @for (on, field, label) in OCCASIONS { (fields.checkbox(field, label, stored.map_or(on != NotifyOn::Approval, |rule| rule.occasions().contains(&on)))) }
        (described(&["pull_requests", "branches"]))
    };
    let title = if name.is_empty() { "Add notification".to_owned() } else { format!("Change {name}") };
    let back = &repo.settings_url();
    Ok(FormPage { section: Some(Section::Repos), title, body, submit: Submit::Primary("Save"), back }
        .render(visit, fields))
}

pub(super) async fn save(visit: &Visit, repo: &Repository, form: &Form) -> Answer {
    match put(visit, repo, form).await {
        Ok(PutRuleReply { secret: None, .. }) => Ok(reply::redirect(&repo.settings_url())),
        Ok(PutRuleReply { name, secret: Some(secret), .. }) => {
            let body = html! { p { "The receiver can verify the webhooks with this secret:" } (widgets::secret(&secret)) };
            Ok(forms::result(visit, Section::Repos, &format!("{name} is saved"), body, &repo.settings_url()))
        }
        Err(problem) => {
            Ok(visit.show_refusal(&dialog(visit, repo, Fields::refused(form, &problem)).await?, &problem))
        }
    }
}

async fn put(visit: &Visit, repo: &Repository, form: &Form) -> Result<PutRuleReply, Problem> {
    let all = rules(visit, repo).await?;
    let name = match visit.query("name") {
        "" => new_name(form.get("name"), |name| all.iter().any(|rule| rule.name == name))?,
        name => name.to_owned(),
    };
    let on: Vec<_> =
        OCCASIONS.iter().filter(|(_, field, _)| form.is_checked(field)).map(|(on, ..)| *on).collect();
    if on.is_empty() {
        return Err(Problem::invalid("on", "choose when to send a message"));
    }
    let stored = all.iter().find(|rule| rule.name == name);
    if stored.is_some_and(|stored| is_untouched(stored, &on, form)) {
        // The API would ask for a webhook's URL again.
        return Ok(PutRuleReply { name, existed: true, secret: None });
    }

    let rule = PutRule {
        branches: form.list("branches"),
        pull_requests: form.is_checked("pull_requests"),
        on: Some(on),
        url: form.optional("url"),
        format: form.optional("url").and(form.optional("format")),
        mail: form.list("mail"),
        ..PutRule::default()
    };
    visit.post(PutNotificationRule { name, repo: Some(repo.name.to_string()) }, form, &rule).await
}

fn is_untouched(stored: &RuleView, on: &[NotifyOn], form: &Form) -> bool {
    form.optional("url").is_none()
        && stored.format.as_ref().is_none_or(|format| format == form.get("format"))
        && stored.occasions() == on
        && stored.pull_requests == form.is_checked("pull_requests")
        && form.edited_list("branches", &stored.branches).is_none()
        && form.edited_list("mail", &stored.mail).is_none()
}

pub(super) fn remove_dialog(visit: &Visit, repo: &Repository) -> Page {
    let page = FormPage {
        section: Some(Section::Repos),
        title: format!("Remove {}?", visit.query("name")),
        body: html! { p.muted { "In " (repo.name) } p { "Its messages that still wait are not sent." } },
        submit: Submit::Danger("Remove"),
        back: &repo.settings_url(),
    };
    page.render(visit, Fields::STORED)
}

pub(super) async fn remove(visit: &Visit, repo: &Repository, form: &Form) -> Answer {
    let name = visit.query("name").to_owned();
    visit.post(RemoveNotificationRule { name, repo: Some(repo.name.to_string()) }, form, &()).await?;
    Ok(reply::redirect(&repo.settings_url()))
}

pub(super) async fn test(visit: &Visit, repo: &Repository, form: &Form) -> Answer {
    let name = visit.query("name");
    let operation = TestNotificationRule { name: name.to_owned(), repo: Some(repo.name.to_string()) };
    let body = match visit.post(operation, form, &()).await?.error {
        None => html! { p.notice.succeeded { "The receiver accepted the message." } },
        Some(error) => html! { p.notice.failed role="alert" { "The message was not accepted: " (error) } },
    };
    Ok(forms::result(visit, Section::Repos, &format!("Test of {name}"), body, &repo.settings_url()))
}
