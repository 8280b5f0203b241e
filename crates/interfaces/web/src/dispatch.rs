//! The form that starts a workflow manually, and the page that waits for the resulting run.

use api::dto::{self, Input};
use api::operations::dispatches::Dispatch;
use api::query::{Named, Queries};
use api::{Answer, Problem};
use domain::{
    DeliveryId, DeliveryState, DispatchInput, RepoId, RepoName, Right, Subject, Triggers, WorkflowSummary,
};
use maud::{Markup, html};

use crate::forms::{Fields, FormPage, Submit};
use crate::fragments::short_ref;
use crate::html::widgets::options;
use crate::html::{Page, Section, Status};
use crate::reply;
use crate::visit::{Form, Visit, parse};

fn find_workflow<'a>(
    visit: &Visit,
    queries: &'a Queries,
    repo: &RepoName,
) -> Result<(RepoId, &'a Triggers, &'a WorkflowSummary), Problem> {
    let id = queries.resolve_repo(repo)?;
    let path = visit.query("workflow");
    let found = queries.triggers(id).and_then(|triggers| {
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

pub(super) fn form(visit: &Visit, repo: &RepoName, fields: Fields<'_>) -> Result<Page, Problem> {
    let queries = visit.queries();
    let (id, triggers, workflow) = find_workflow(visit, &queries, repo)?;
    visit.require(Right::Dispatch, Subject::Repo(id))?;
    let body = html! {
        p.muted { (repo) " · " (workflow.path) }
        label.field { "Branch or tag" input name="ref" value=(fields.value("ref", short_ref(&triggers.git_ref))) required; }
        @for input in workflow.inputs.iter() { (field(input, fields)) }
        datalist #environments { @for one in queries.environments(id) { option value=(one.name) {} } }
        @if workflow.inputs_omitted {
            p.notice.held { "The inputs of this workflow are too large for a form. Set them on the command line." }
        }
    };

    let page = FormPage {
        section: Some(Section::Repos),
        title: format!("Run {}", workflow.name),
        body,
        submit: Submit::Primary("Run workflow"),
        back: &format!("/repos/{repo}"),
    };
    Ok(page.render(visit, fields))
}

fn field(input: &DispatchInput, fields: Fields<'_>) -> Markup {
    let name = field_name(input);
    let value = fields.value(&name, input.default.as_deref().unwrap_or_default());
    let is_checked = if fields.is_refused() { !value.is_empty() } else { value.eq_ignore_ascii_case("true") };
    let label = html! { span { (input.name) @if input.required { " (required)" } br; span.muted { (input.description) } } };
    html! {
        @match input.kind.as_str() {
            "boolean" => label.check {
                input type="checkbox" name=(name) checked[is_checked]; (label)
            },
            "choice" => label.field {
                (label) select name=(name) { (options(input.options.iter().map(|one| (one.as_str(), one.as_str())), value)) }
            },
            "number" => label.field {
                (label) input type="number" step="any" name=(name) value=(value) required[input.required];
            },
            kind => label.field {
                (label)
                input name=(name) value=(value) required[input.required] list=[(kind == "environment").then_some("environments")];
            },
        }
    }
}

pub(super) async fn send(visit: &Visit, repo: &str, form: &Form) -> Answer {
    let repo: &RepoName = &parse("repository", repo)?;
    let queries = visit.queries();
    let (_, _, workflow) = find_workflow(visit, &queries, repo)?;
    let inputs = workflow.inputs.iter().filter_map(|input| {
        let value = match (input.kind.as_str(), form.get(&field_name(input))) {
            // A browser omits an unchecked checkbox.
            ("boolean", text) => Input::Boolean(!text.is_empty()),
            ("string", "") if input.default.is_some() => Input::Text(String::new()),
            (_, "") => return None,
            // A text field strips line breaks. If the user left a multi-line default unchanged, restore them.
            (_, text) => Input::Text(
                input
                    .default
                    .as_deref()
                    .filter(|all| all.replace(['\r', '\n'], "") == text)
                    .unwrap_or(text)
                    .to_owned(),
            ),
        };
        Some((input.name.clone(), value))
    });
    let body = dto::Dispatch {
        workflow: workflow.path.to_string(),
        git_ref: Some(form.get("ref").trim().to_owned()),
        inputs: inputs.collect(),
    };
    Ok(match visit.post(Dispatch { repo: repo.to_string() }, form, &body).await {
        Ok(accepted) => reply::redirect(&format!("/deliveries/{}", accepted.delivery.unwrap_or_default())),
        Err(problem) => {
            visit.show_refusal(&self::form(visit, repo, Fields::refused(form, &problem))?, &problem)
        }
    })
}

/// Redirects to the delivery's first run. Until a run exists, shows the delivery's status.
pub(super) async fn delivery(visit: &Visit, id: &str) -> Answer {
    let id: DeliveryId = parse("delivery", id)?;
    let queries =
        visit.runs().find_catching_up(Named::Delivery(id), |queries| queries.delivery(id).is_some()).await?;
    let delivery = queries.delivery(id).ok_or_else(|| Problem::not_found("delivery", &id))?;
    let view = queries.delivery_view(id, delivery);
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
