//! The page on which people see who they are, and manage their own tokens and browsers.

pub(super) mod mail;
pub(super) mod terminal;
pub(super) mod tokens;

use api::Problem;
use api::dto::{PersonView, TokenView};
use api::operations::account::{GetMe, ListOwnTokens};
use maud::{Markup, html};

use crate::fragments::granted_repos;
use crate::html::widgets::{card, fact, list_card, tags_or};
use crate::html::{Page, Status};
use crate::visit::Visit;

pub(super) async fn page(visit: &Visit) -> Result<Page, Problem> {
    let me = visit.get(GetMe {}).await?;
    let details = match &me.person {
        Some(person) => {
            let tokens = visit.get(ListOwnTokens {}).await?.items;
            let mail = mail::card(visit).await?;
            html! { (person_cards(visit, person, &me.token, &tokens)) (mail) }
        }
        None => card(
            "Service token",
            html! {
                p.padded { (describe_token(visit, &me.token)) }
                p.more { "You are signed in with a service token. Only people have roles and tokens of their own." }
            },
        ),
    };
    Ok(Page::new(None, "Your account", html! { div.heading { h1 { (me.name) } } (details) }))
}

fn person_cards(visit: &Visit, person: &PersonView, current: &TokenView, all: &[TokenView]) -> Markup {
    let roles = html! {
        @for role in &person.roles {
            li.row { div.grow { strong { (role.role.as_str()) } " " (granted_repos(&role.repos, role.ad_hoc)) } }
        }
    };
    let rows = |is_browser: bool| {
        html! { @for token in all.iter().filter(|token| token.is_browser == is_browser) { (token_row(visit, token, token.id == current.id)) } }
    };
    html! {
        dl.card.facts {
            (fact("Signs in with", &person.connection))
            (fact("Groups", tags_or(&person.groups, "None")))
            (fact("Repositories with a role from the forge", person.forge_repos))
            (fact("Last confirmed", visit.time(person.renewed_at)))
            (fact("Command line", html! { code { "troupe login " (visit.api.login_url()) } }))
        }
        (list_card("Roles from administrators", "None.", roles, Markup::default()))
        (list_card("Tokens", "None.", rows(false), html! { a.button href="/account/tokens/new" { "Create token" } }))
        (list_card("Browsers", "None.", rows(true), Markup::default()))
    }
}

fn token_row(visit: &Visit, token: &TokenView, is_current: bool) -> Markup {
    let label = if token.is_browser { "Sign out" } else { "Revoke" };
    html! {
        li.row {
            div.grow {
                strong { (token.name) } @if is_current { " " (Status::Running.pill_with("This browser")) }
                div.muted { (describe_token(visit, token)) }
            }
            a.button href={ "/account/tokens/" (token.id) "/revoke" } aria-label={ (label) " " (token.name) } { (label) }
        }
    }
}

pub(super) fn describe_token(visit: &Visit, token: &TokenView) -> Markup {
    html! {
        @if !token.is_browser {
            "Right " (token.right.as_str())
            @if let Some(repos) = &token.repos { " for " (granted_repos(repos, token.ad_hoc)) }
            " · "
        }
        "Created " (visit.time(token.created_at))
        @if let Some(at) = token.expires_at { @if at > visit.now { " · Expires " } @else { " · Expired " } (visit.time(at)) }
    }
}
