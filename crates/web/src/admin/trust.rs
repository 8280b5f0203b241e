//! Shows the keys with which the cluster signs, and the policies for workflows.

use api::operations::identity::GetIdentity;
use api::operations::workflow_policies::ListWorkflowPolicies;
use api::{Code, Problem};
use maud::{Markup, html};

use super::TRUST;
use crate::html::Page;
use crate::html::widgets::{card, empty, table};
use crate::visit::Visit;

pub(crate) async fn page(visit: &Visit) -> Result<Page, Problem> {
    let identity = match visit.get(GetIdentity {}).await {
        Ok(view) => html! {
            p.padded { "Issuer: " code { (view.issuer) } }
            (keys(visit, "Identity keys", view.keys.iter().rev().map(|key| (&*key.id, key.signs_from, key.is_signing))))
        },
        Err(problem) if problem.code == Code::NotFound => empty(&problem.detail),
        Err(problem) => return Err(problem),
    };
    let all = visit.queries().provenance_keys();
    let provenance = keys(
        visit,
        "Provenance keys",
        all.iter().enumerate().map(|(at, key)| (&*key.id, key.created_at, at == 0)),
    );
    let policies = visit.get(ListWorkflowPolicies {}).await?.items;
    let rows = html! { @for policy in policies { tr { @for cell in policy.into_row() { td { (cell) } } } } };
    let policies = table(
        "Policies",
        &["Repositories", "Mode", "Events", "Actions", "Pinned", "Permissions"],
        "No policy limits workflows.",
        rows,
    );
    let cards = [
        ("Identity tokens", identity, "identity"),
        ("Statements about artifacts", provenance, "provenance"),
        ("Policies for workflows", policies, "policy"),
    ];
    Ok(TRUST.page(html! {
        @for (title, body, command) in cards { (card(title, html! { (body) p.more { "Manage them with " code { "troupe " (command) } "." } })) }
    }))
}

/// Takes each key's id, the time from which it signs, and whether it signs now.
fn keys<'a>(visit: &Visit, name: &str, all: impl Iterator<Item = (&'a str, u64, bool)>) -> Markup {
    let rows = html! {
        @for (id, from, is_signing) in all { tr { td { code { (id) } @if is_signing { " " span.tag { "signing" } } } td { (visit.time(from)) } } }
    };
    table(name, &["Key", "Signs from"], "No key yet. The first use creates one.", rows)
}
