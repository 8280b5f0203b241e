//! The pages of a repository, which share a heading and tabs.

pub(crate) mod checks;
pub(crate) mod commit;
pub(crate) mod default_branch;
pub(crate) mod list;
pub(crate) mod refs;

use api::Problem;
use api::operations::failures::GetRepoTests;
use api::query::Queries;
use domain::{RepoId, RepoName, Right, Subject};
use maud::{Markup, html};

use crate::html::widgets::empty;
use crate::html::{Page, Section, Status};
use crate::test_cards;
use crate::visit::{Visit, parse, url};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tab {
    Workflows,
    Branches,
    PullRequests,
    Tests,
    Deployments,
}

/// Each with the first segment of its path, because a repository's name can have any number of segments.
const TABS: [(Tab, &str, &str); 5] = [
    (Tab::Workflows, "repos", "Workflows"),
    (Tab::Branches, "branches", "Branches"),
    (Tab::PullRequests, "pulls", "Pull requests"),
    (Tab::Tests, "tests", "Tests"),
    (Tab::Deployments, "deployments", "Deployments"),
];

/// A visit to a repository that the visitor may see.
pub(crate) struct RepoVisit<'a> {
    pub(crate) visit: &'a Visit,
    pub(crate) queries: Queries,
    pub(crate) id: RepoId,
    pub(crate) name: RepoName,
}

impl<'a> RepoVisit<'a> {
    pub(crate) async fn open(visit: &'a Visit, name: &str) -> Result<Self, Problem> {
        let name = parse("repository", name)?;
        // The repository may have been enabled through another node a moment ago.
        let queries = visit.queries_catching_up(|queries| queries.find_repo(&name).is_some()).await?;
        Ok(Self { visit, id: queries.resolve_repo(&name)?, queries, name })
    }

    pub(crate) fn has_right(&self, right: Right) -> bool {
        self.queries.has_right(right, Subject::Repo(self.id))
    }

    /// Returns the address of the repository's runs that match these filters.
    pub(crate) fn runs_url(&self, filters: &[(&str, &str)]) -> String {
        url("/runs", [("repo", self.name.as_str())].into_iter().chain(filters.iter().copied()))
    }

    pub(crate) fn commit_url(&self, commit: &str) -> String {
        crate::fragments::commit_url(self.name.as_str(), commit)
    }

    pub(crate) fn commit_link(&self, commit: &str) -> Markup {
        html! { a href=(self.commit_url(commit)) { code { (crate::fragments::short_commit(commit)) } } }
    }

    pub(crate) fn tab(&self, current: Tab, content: Markup) -> Result<Page, Problem> {
        let name = &self.name;
        let body = html! {
            div.heading.one-line {
                h1 { (name) }
                @if self.queries.repo_view(name)?.public { (Status::Running.pill_with("Public")) }
                div.actions {
                    a.button href=(self.runs_url(&[])) { "All runs" }
                    @if self.has_right(Right::Admin) { a.button href={ "/settings/" (name) } { "Settings" } }
                }
            }
            nav.tabs aria-label="Repository" {
                @for (tab, root, label) in TABS {
                    @if tab != Tab::Deployments || self.has_right(Right::Read) {
                        a href={ "/" (root) "/" (name) } aria-current=[(tab == current).then_some("page")] { (label) }
                    }
                }
            }
            (content)
        };
        let label = TABS.iter().find(|(tab, ..)| *tab == current).map_or("", |(.., label)| label);
        Ok(Page::new(Section::Repos, format!("{name} · {label}"), body))
    }
}

pub(crate) async fn tests(visit: &Visit, name: &str) -> Result<Page, Problem> {
    let repo = RepoVisit::open(visit, name).await?;
    let cards = test_cards::render(&visit.get(GetRepoTests { repo: name.to_owned() }).await?);
    let content = html! {
        @if cards.0.is_empty() { div.card { (empty("Flaky and slow tests appear here once jobs have run tests.")) } }
        (cards)
    };
    repo.tab(Tab::Tests, content)
}
