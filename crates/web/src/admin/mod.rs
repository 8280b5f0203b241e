//! The pages for administrators: connections, people and their roles, keys and policies, and the audit log.

pub(super) mod audit;
pub(super) mod connection_form;
pub(super) mod connections;
pub(super) mod github_app;
pub(super) mod people;
pub(super) mod roles;
pub(super) mod trust;

use maud::{Markup, html};

use crate::html::{Page, Section};

#[derive(Clone, Copy, PartialEq, Eq)]
struct Tab {
    path: &'static str,
    title: &'static str,
}

const CONNECTIONS: Tab = Tab { path: "/connections", title: "Connections" };
const PEOPLE: Tab = Tab { path: "/people", title: "People" };
const TRUST: Tab = Tab { path: "/trust", title: "Keys and policies" };
const AUDIT: Tab = Tab { path: "/audit", title: "Audit" };

impl Tab {
    fn page(self, body: Markup) -> Page {
        let body = html! {
            nav.tabs aria-label="Admin" {
                @for tab in [CONNECTIONS, PEOPLE, TRUST, AUDIT] {
                    a href=(tab.path) aria-current=[(tab == self).then_some("page")] { (tab.title) }
                }
            }
            div.heading { h1 { (self.title) } }
            (body)
        };
        Page::new(Section::Admin, self.title, body)
    }
}
