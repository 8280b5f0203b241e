//! The layout that all pages share: head, navigation and health banner.

use maud::{DOCTYPE, Markup, PreEscaped, html};

use super::widgets::message;
use crate::html::Status;
use crate::html::assets::{self, Asset};

/// An entry of the main navigation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Section {
    Overview,
    Runs,
    Repos,
    Usage,
    Queue,
    Cluster,
    Admin,
}

const NAVIGATION: [(Section, &str, &str); 7] = [
    (Section::Overview, "/", "Overview"),
    (Section::Runs, "/runs", "Runs"),
    (Section::Repos, "/repos", "Repositories"),
    (Section::Queue, "/queue", "Queue"),
    (Section::Usage, "/usage", "Usage"),
    (Section::Cluster, "/cluster", "Cluster"),
    (Section::Admin, "/connections", "Admin"),
];

/// Who looks at a page.
#[derive(Debug, Clone)]
pub enum Viewer {
    /// Somebody on the sign-in page, or whose session could not be checked.
    Unknown,
    /// Somebody who reads a public repository without a session.
    Anonymous {
        sign_in_url: String,
    },
    SignedIn(Account),
}

impl Viewer {
    #[must_use]
    pub fn account(&self) -> Option<&Account> {
        match self {
            Self::SignedIn(account) => Some(account),
            Self::Unknown | Self::Anonymous { .. } => None,
        }
    }
}

/// The signed-in user, and the data that the layout shows only to signed-in users.
#[derive(Debug, Clone)]
pub struct Account {
    pub name: String,
    /// Every form must send this as the field `csrf`.
    pub csrf: String,
    /// Origins of other nodes that the browser may switch to if this node stops answering.
    pub peers: Vec<String>,
    pub health: Banner,
    /// True for operators, administrators, and tokens for the whole cluster.
    pub sees_cluster: bool,
    pub is_administrator: bool,
}

impl Account {
    /// Returns where an entry of the navigation leads. None hides it.
    fn path_of(&self, section: Section, path: &'static str) -> Option<&'static str> {
        match section {
            // Others see only the nodes, which concern them only while the cluster is unwell.
            Section::Cluster if !self.sees_cluster => {
                (self.health.status != Status::Succeeded).then_some("/nodes")
            }
            Section::Admin => self.is_administrator.then_some(path),
            _ => Some(path),
        }
    }
}

/// The health of the cluster. Every page shows a problem, but only the home page says that all is well.
#[derive(Debug, Clone)]
pub struct Banner {
    pub status: Status,
    pub summary: String,
    /// The most severe problem. None if the cluster is well, or if the user may not see it.
    pub problem: Option<String>,
}

impl Banner {
    fn render(&self, section: Option<Section>) -> Markup {
        html! {
            @if let Some(problem) = &self.problem {
                p #health.notice.(self.status.class()) {
                    span { strong { (self.summary) "." } br; (message(problem)) "." }
                    a href="/cluster#findings" { "What to do" }
                }
            } @else if self.status != Status::Succeeded {
                p #health.well.(self.status.class()) { span.muted { (self.summary) } }
            } @else if section == Some(Section::Overview) {
                p #health.well.(self.status.class()) { span.muted { "The cluster is well" } }
            }
        }
    }
}

#[derive(Debug)]
#[must_use]
pub struct Page {
    pub section: Option<Section>,
    pub title: String,
    pub body: Markup,
    /// If true, app.js keeps the body up to date.
    pub is_live: bool,
    /// True if the body lists the findings of health, so that no banner repeats them.
    pub has_findings: bool,
    /// The assets that this page loads in addition to the common ones.
    pub assets: &'static [Asset],
    /// Another origin to which a form of this page may be sent.
    pub form_origin: Option<String>,
}

impl Page {
    pub fn new(section: impl Into<Option<Section>>, title: impl Into<String>, body: Markup) -> Self {
        Self {
            section: section.into(),
            title: title.into(),
            body,
            is_live: false,
            has_findings: false,
            assets: &[],
            form_origin: None,
        }
    }

    pub fn live(self) -> Self {
        Self { is_live: true, ..self }
    }

    #[must_use]
    pub fn render(&self, viewer: &Viewer) -> String {
        let page = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    title { (self.title) " · Troupe" }
                    @for asset in assets::COMMON.iter().chain(self.assets) {
                        @match asset.content_type {
                            assets::CSS => link rel="stylesheet" href=(asset.url());,
                            assets::JAVASCRIPT => script type="module" src=(asset.url()) {},
                            _ => link rel="icon" href=(asset.url());,
                        }
                    }
                }
                body data-peers=[viewer.account().map(|account| account.peers.join(" "))] {
                    (PreEscaped(include_str!("../../assets/symbols.svg")))
                    header.top {
                        a.skip href="#main" { "Skip to content" }
                        a.brand href="/" { svg aria-hidden="true" { use href="#icon-troupe" {} } "Troupe" }
                        @match viewer {
                            Viewer::Unknown => {},
                            Viewer::Anonymous { sign_in_url } => div.account { a.button href=(sign_in_url) { "Sign in" } },
                            Viewer::SignedIn(account) => (self.navigation(account)),
                        }
                        p #connection role="status" {}
                    }
                    main #main data-live[self.is_live] {
                        @if let Some(account) = viewer.account().filter(|_| !self.has_findings) { (account.health.render(self.section)) }
                        (self.body)
                    }
                }
            }
        };
        super::text::without_direction_controls(page.into_string())
    }

    fn navigation(&self, account: &Account) -> Markup {
        html! {
            nav aria-label="Main" {
                @for (section, path, name) in NAVIGATION {
                    @if let Some(path) = account.path_of(section, path) {
                        a href=(path) aria-current=[(self.section == Some(section)).then_some("page")] { (name) }
                    }
                }
                a href="/manual/README.md" { "Manual" }
            }
            form.search role="search" aria-label="All runs" action="/runs" {
                input #search type="search" name="search" aria-label="Search runs" title="Press / to search for a pull request, commit, person, test or error"
                    placeholder="Search runs";
            }
            details.menu.account {
                summary.button { (account.name) }
                form.items method="post" action="/sign-out" {
                    input type="hidden" name="csrf" value=(account.csrf);
                    a.button href="/account" { "Your account" }
                    button { "Sign out" }
                }
            }
        }
    }
}
