//! Lists and removes the people who have signed in.

use api::dto::PersonView;
use api::operations::people::{ListPeople, RemovePerson};
use api::{Answer, Problem};
use domain::PersonId;
use maud::{Markup, html};

use super::{PEOPLE, roles};
use crate::forms::{Fields, FormPage, Submit, filter, paging};
use crate::html::widgets::{list_card, tags};
use crate::html::{Page, Section, Status};
use crate::reply;
use crate::visit::{Form, Visit, non_empty, parse};

const MAX_GROUPS: usize = 10;

pub(crate) async fn page(visit: &Visit) -> Result<Page, Problem> {
    let search = visit.query("search");
    let cursor = non_empty(visit.query("cursor"));
    let found = visit.get(ListPeople { search: non_empty(search), cursor, limit: Some(50) }).await?;
    let rows = html! { @for person in &found.items { (row(visit, person)) } };
    let if_empty = if search.is_empty() { "Nobody has signed in yet." } else { "Nobody has such a name." };
    Ok(PEOPLE.page(html! {
        (roles::list(visit).await?)
        form.filters role="search" { (filter(visit, "search", "Name")) button { "Search" } }
        (list_card("People who have signed in", if_empty, rows, Markup::default()))
        (paging(visit, PEOPLE.path, &[("search", search)], found.next.as_deref()))
    }))
}

fn row(visit: &Visit, person: &PersonView) -> Markup {
    let who = format!("{}:{}", person.connection, person.name);
    html! {
        li.row {
            div.grow {
                strong { (person.name) }
                @for role in &person.roles { " " (Status::Running.pill_with(role.role.as_str())) }
                div.muted {
                    "Signed in with " (person.connection) " " (visit.time(person.signed_in_at)) " "
                    (tags(person.groups.iter().take(MAX_GROUPS).map(String::as_str)))
                    @if person.groups.len() > MAX_GROUPS { "and " (person.groups.len() - MAX_GROUPS) " more" }
                }
                @if let Some(why) = &person.blocked { div.error { "No access: " (why) } }
            }
            div.actions {
                a.button href=(roles::give_url(&who, "")) aria-label={ "Give role to " (person.name) } { "Give role" }
                a.button href={ "/people/" (person.id) "/remove" } aria-label={ "Remove " (person.name) } { "Remove" }
            }
        }
    }
}

pub(crate) fn remove_dialog(visit: &Visit, id: PersonId) -> Result<Page, Problem> {
    let name = visit.queries().person_name(id).ok_or_else(|| Problem::not_found("person", &id))?;
    let body = html! {
        p { "Their tokens, sessions and the roles that were given to them are deleted." }
        p { "They can sign in again for as long as the forge or identity provider admits them. To lock them out, remove them there." }
    };
    let title = format!("Remove {name}?");
    let submit = Submit::Danger("Remove");
    Ok(FormPage { section: Some(Section::Admin), title, body, submit, back: PEOPLE.path }
        .render(visit, Fields::STORED))
}

pub(crate) async fn remove(visit: &Visit, id: &str, form: &Form) -> Answer {
    let id: PersonId = parse("person", id)?;
    visit.post(RemovePerson { who: id.to_string() }, form, &()).await?;
    Ok(reply::redirect(PEOPLE.path))
}
