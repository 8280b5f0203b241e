//! Starts a workflow by hand, with a form made from its inputs, and waits for its run.

use domain::{
    ClusterState, DeliveryId, DeliveryState, DispatchInput, RepoId, RepoName, Triggers, WorkflowSummary,
};
use maud::{Markup, html};
use pages::widgets::options;
use pages::{Page, Section, Status};
use serde_json::{Map, json};

use super::parts::short_ref;
use super::visit::{Form, Visit, encode};
use super::{reply, repos};
use crate::api::dto::{Accepted, DeliveryView};
use crate::api::{Answer, Problem};

fn find<'a>(
    visit: &Visit,
    state: &'a ClusterState,
    repo: &RepoName,
) -> Result<(RepoId, &'a Triggers, &'a WorkflowSummary), Problem> {
    let (id, path) = (repos::find(state, repo)?.0, visit.query("workflow"));
    let found = state.triggers.get(&id).and_then(|triggers| {
        let workflow = triggers.workflows.iter().find(|one| one.path == path && one.has_dispatch())?;
        Some((id, triggers, workflow))
    });
    found.ok_or_else(|| {
        Problem::not_found("workflow", &format!("{path:?} with workflow_dispatch on the default branch"))
    })
}

fn field_name(input: &DispatchInput) -> String {
    format!("input.{}", input.name)
}

pub(super) fn form(visit: &Visit, repo: &RepoName) -> Result<Page, Problem> {
    let state = visit.state();
    let (id, triggers, workflow) = find(visit, &state, repo)?;
    let title = format!("Run {}", workflow.name);
    let body = html! {
        form.card.dialog method="post" {
            h1 { (title) }
            p.muted { (repo) " · " (workflow.path) }
            (visit.hidden_fields())
            label.field { "Branch or tag" input name="ref" value=(short_ref(&triggers.git_ref)) required; }
            @for input in workflow.inputs.iter() { (field(input)) }
            datalist #environments { @for one in state.environments_of(id) { option value=(one.name) {} } }
            @if workflow.inputs_omitted {
                p.notice.held { "The inputs of this workflow are too large for a form. Set them on the command line." }
            }
            div.actions { button.primary { "Run workflow" } a.button href={ "/repos/" (repo) } { "Back" } }
        }
    };
    Ok(Page::new(Section::Repos, title, body))
}

fn field(input: &DispatchInput) -> Markup {
    let (name, default) = (field_name(input), input.default.as_deref().unwrap_or_default());
    let label = html! { span { (input.name) @if input.required { " (required)" } br; span.muted { (input.description) } } };
    html! {
        @match input.kind.as_str() {
            "boolean" => label.check {
                input type="checkbox" name=(name) checked[default.eq_ignore_ascii_case("true")]; (label)
            },
            "choice" => label.field {
                (label) select name=(name) { (options(input.options.iter().map(|one| (one.as_str(), one.as_str())), default)) }
            },
            "number" => label.field {
                (label) input type="number" step="any" name=(name) value=(default) required[input.required];
            },
            kind => label.field {
                (label)
                input name=(name) value=(default) required[input.required] list=[(kind == "environment").then_some("environments")];
            },
        }
    }
}

pub(super) async fn send(visit: &Visit, repo: &RepoName, form: &Form) -> Answer {
    let state = visit.state();
    let (_, _, workflow) = find(visit, &state, repo)?;
    let inputs = workflow.inputs.iter().filter_map(|input| {
        let value = match (input.kind.as_str(), form.get(&field_name(input))) {
            // A browser leaves out a box that is not checked.
            ("boolean", text) => json!(!text.is_empty()),
            ("string", "") if input.default.is_some() => json!(""),
            (_, "") => return None,
            // A text field drops the line breaks of its default.
            (_, text) => json!(
                input.default.as_deref().filter(|all| all.replace(['\r', '\n'], "") == text).unwrap_or(text)
            ),
        };
        Some((input.name.clone(), value))
    });
    let inputs: Map<_, _> = inputs.collect();
    let body = json!({ "workflow": workflow.path, "git_ref": form.get("ref").trim(), "inputs": inputs });
    let accepted: Accepted =
        visit.post(&format!("/repos/{}/dispatch", encode(repo.as_str())), form, &body).await?;
    Ok(reply::redirect(&format!("/deliveries/{}", accepted.delivery.unwrap_or_default())))
}

/// Leads to the delivery's run as soon as there is one.
pub(super) async fn delivery(visit: &Visit, id: DeliveryId) -> Answer {
    let state = visit.state_with(|state| state.deliveries.contains(&id)).await?;
    let delivery = state.deliveries.get(&id).ok_or_else(|| Problem::not_found("delivery", &id))?;
    let view = DeliveryView::of(&state, id, delivery);
    if let Some(run) = view.runs.first() {
        return Ok(reply::redirect(&format!("/runs/{run}")));
    }
    let is_live = !matches!(delivery.state, DeliveryState::Expanded { .. });
    let (status, title) = if is_live {
        (Status::Running, "Reading the workflow")
    } else {
        (Status::Skipped, "No run was started")
    };
    let body = html! {
        div.card.dialog {
            h1 { (status.icon()) " " (title) }
            p { (view.reason) }
            @if is_live { p { a href={ "/deliveries/" (id) } { "Check again" } } }
        }
    };
    Ok(visit.show(&Page { is_live, ..Page::new(Section::Runs, title, body) }))
}
