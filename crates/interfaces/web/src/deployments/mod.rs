//! A repository's tab for deployments: what each environment has now, and its history.

pub(crate) mod review;

use api::Problem;
use api::dto::{DeploymentRecord, DeploymentView, EnvironmentView};
use api::operations::deployments::ListDeployments;
use api::query::{EnvironmentState, RunQueries};
use cluster_state::HoldReason;
use common::duration;
use common::text::shorten;
use domain::{JobId, Right};
use maud::{Markup, html};

use crate::forms::paging;
use crate::fragments::{job_status, short_commit, short_ref};
use crate::html::widgets::{list_card, omitted_count};
use crate::html::{Page, Status};
use crate::repos::{RepoVisit, Tab};
use crate::visit::{Visit, non_empty, url};

/// A workflow can name a new environment for each pull request.
const MAX_TILES: usize = 24;
const MAX_OPEN_ROWS: usize = 4;
const MAX_VALUES: usize = 30;
const ROWS_PER_PAGE: usize = 30;

pub(super) fn url_of(repo: &str, environment: &str) -> String {
    url(&format!("/deployments/{repo}"), [("environment", environment)])
}

pub(super) async fn page(visit: &Visit, name: &str) -> Result<Page, Problem> {
    let repo = &RepoVisit::open(visit, name).await?;
    let environment = visit.query("environment");
    let request = ListDeployments {
        repo: name.to_owned(),
        limit: Some(ROWS_PER_PAGE),
        cursor: non_empty(visit.query("cursor")),
        environment: non_empty(environment),
    };
    let history = visit.get(request).await?;
    let states = match non_empty(environment) {
        Some(name) => Vec::from_iter(visit.runs().environment_state(repo.id, &name).await?),
        None => visit.runs().environment_states(repo.id, MAX_TILES + 1).await?,
    };
    let previous = states.iter().take(MAX_TILES).filter_map(|state| state.previous.as_ref());
    let runs = Vec::from_iter(history.items.iter().chain(previous).filter_map(|one| Some(job_of(one)?.run)));
    let page = DeploymentsPage { repo, queries: &visit.runs().find_available(&runs).await };
    let rows = html! { @for one in &history.items { (page.history_row(one)) } };
    let content = html! {
        @if !environment.is_empty() { p { a href=(url_of(name, "")) { "All environments" } } }
        div.columns { @for state in states.iter().take(MAX_TILES) { (page.tile(state)) } }
        @if states.len() > MAX_TILES { p.muted { "There are more environments. The history has their deployments." } }
        (list_card("History", "Nothing has been deployed here yet. A job deploys when it names an environment.", rows, html! {}))
        (paging(visit, &url_of(name, ""), &[("environment", environment)], history.next.as_deref()))
    };
    Ok(repo.tab(Tab::Deployments, content)?.live())
}

fn job_of(deployment: &DeploymentView) -> Option<JobId> {
    deployment.job.parse().ok()
}

fn title(deployment: &DeploymentView) -> String {
    shorten(if deployment.title.is_empty() { &deployment.name } else { &deployment.title }, 120)
}

/// Renders the matrix values, inputs and checkouts that tell a deployment from others.
pub(crate) fn record_values(record: &DeploymentRecord) -> Markup {
    let all = record.describe_values();
    html! {
        @if !all.is_empty() {
            div.muted {
                @for value in all.iter().take(MAX_VALUES) { code { (shorten(value, 120)) } " " }
                @if all.len() > MAX_VALUES { "and " (all.len() - MAX_VALUES) " more" }
            }
        }
    }
}

/// Names a deployment in a few words, as in "0123abc (build 3)".
fn label(one: &DeploymentView) -> String {
    format!("{} ({})", short_commit(one.deployed_commit()), one.record.describe_build())
}

/// Renders a deployment's title, record and people.
fn describe(repo: &RepoVisit<'_>, one: &DeploymentView) -> Markup {
    html! {
        a.name href={ "/jobs/" (one.job) } { (title(one)) }
        div.muted {
            (repo.commit_link(one.deployed_commit())) " " span.tag { (shorten(short_ref(&one.git_ref), 40)) }
            " · " (one.record.describe_build())
            @if one.record.commit.is_some() { ", started for " (repo.commit_link(&one.commit)) }
            @if !one.record.full_name.eq_ignore_ascii_case(&one.environment) { " · " (shorten(&one.record.full_name, 80)) }
            @if !one.sender.is_empty() { " · " @if one.rollback.is_some() { "rollback " } "by " (one.sender) }
            @if let Some(rollback) = one.rollback.as_ref().filter(|it| !it.reason.is_empty()) { ": “" (rollback.reason) "”" }
            @if let Some(name) = &one.approved_by { " · approved by " (name) }
            @if let Some(comment) = &one.comment { ": “" (comment) "”" }
            @if let Some(at) = one.finished_at { " · " (repo.visit.time(at)) }
        }
        (record_values(&one.record))
        @if one.has_failed_check { div.error { "A check after this deployment has failed." } }
        // A rejection is shown as the job's reason.
        @if let Some(fate) = one.fate.as_ref().filter(|fate| fate.code != "rejected") {
            div.muted { b { (crate::html::text::capitalized(&fate.code.replace('_', " "))) } ": " (fate.message) }
        }
    }
}

/// Turns `CONNECTION:NAME`, `group:CONNECTION:NAME` or `token:NAME` into words.
pub(crate) fn reviewer_name(principal: &str) -> String {
    match principal.split_once(':') {
        Some(("token", name)) => format!("the token {name}"),
        Some(("group", rest)) => format!("the group {}", rest.split_once(':').map_or(rest, |(_, name)| name)),
        Some((_, name)) => name.to_owned(),
        None => principal.to_owned(),
    }
}

/// Renders the reviewers that cannot approve, and whether anybody is left who can.
pub(crate) fn reviewer_warnings(rules: &EnvironmentView) -> Markup {
    html! { @for warning in &rules.warnings { p.notice.held { span { (crate::html::text::capitalized(warning)) "." } } } }
}

fn reviewer_names(rules: &EnvironmentView) -> String {
    Vec::from_iter(rules.reviewers.iter().map(|one| reviewer_name(one))).join(" or ")
}

fn describe_rules(rules: &EnvironmentView) -> Markup {
    let reviewers = reviewer_names(rules);
    html! {
        @if rules.approval {
            "Needs approval" @if !reviewers.is_empty() { " by " (reviewers) } ". "
            @if rules.prevent_self_review { "Nobody can approve their own run. " }
        } @else { "Needs no approval. " }
        @if !rules.refs.is_empty() { "Takes only " (rules.refs.join(", ")) ". " }
        @if rules.wait_seconds > 0 { "Waits " (duration::format(u64::from(rules.wait_seconds) * 1000)) "." }
    }
}

/// Turning approval off releases no job.
fn remaining_approval(rules: &EnvironmentView) -> Markup {
    let reviewers = reviewer_names(rules);
    html! {
        p.notice.held {
            span {
                "Approval is off, but a job that already waits still needs it from "
                @if reviewers.is_empty() { "a developer" } @else { (reviewers) } "."
            }
        }
    }
}

struct DeploymentsPage<'a> {
    repo: &'a RepoVisit<'a>,
    queries: &'a RunQueries,
}

impl DeploymentsPage<'_> {
    fn status(&self, one: &DeploymentView) -> Status {
        let status = job_of(one).and_then(|id| Some(job_status(self.queries, id, self.queries.job(id)?)));
        status.unwrap_or(Status::Waiting)
    }

    fn deploy_button(&self, one: &DeploymentView, label: &str) -> Markup {
        let is_offered =
            self.repo.has_right(Right::Submit) && one.rollback_refusal.is_none() && !one.is_partial;
        let Some(job) = job_of(one).filter(|_| is_offered) else { return html! {} };
        html! { a.button href={ "/jobs/" (job) "/rollback" } { (label) } }
    }

    fn waits_for_review(&self, one: &DeploymentView) -> bool {
        one.status == "held"
            && job_of(one).is_some_and(|id| self.queries.hold_reason(id) == Some(HoldReason::Review))
    }

    fn review_button(&self, one: &DeploymentView) -> Markup {
        html! { @if self.waits_for_review(one) { a.button href={ "/jobs/" (one.job) "/approve" } { "Review" } } }
    }

    fn tile(&self, state: &EnvironmentState) -> Markup {
        let repo = self.repo;
        let stored = self.queries.environment(repo.id, &state.name);
        let rules = stored.map(|one| self.queries.environment_view(repo.id, one));
        let newer = state.previous.as_ref().filter(|_| state.has_gone_back);
        // After an older run was approved late, one button does for both.
        let target =
            state.rollback_target.as_ref().filter(|one| newer.is_none_or(|newer| newer.job != one.job));
        html! {
            section.card.environment {
                h2 { a.name href=(url_of(repo.name.as_str(), &state.name)) { (shorten(&state.name, 60)) } }
                div.padded {
                    @if let Some(current) = &state.current {
                        (Status::Succeeded.pill_with("Current")) " " (describe(repo, current))
                        @if let Some(address) = &current.url { a href=(address) rel="noreferrer" { (shorten(address, 80)) } }
                        @for other in state.also_current.iter().take(MAX_OPEN_ROWS) {
                            div { (Status::Succeeded.pill_with("Current")) " " (describe(repo, other)) }
                        }
                        (omitted_count(state.also_current.len(), MAX_OPEN_ROWS))
                    } @else if state.is_current_deleted { span.muted { "The run of the last deployment was deleted." } }
                    @else { span.muted { "No successful deployment is on record." } }
                    @if let Some(newer) = newer {
                        p.notice.held { span { "It has gone back: a later deployment, of " (repo.commit_link(newer.deployed_commit())) " (" (newer.record.describe_build()) "), was here before." } }
                    }
                    @if let Some((one, why)) = target.and_then(|one| Some((one, one.rollback_refusal.as_ref()?))) {
                        p.muted { "It cannot go back to " (label(one)) ": " (why) "." }
                    }
                    @if let Some(rules) = &rules {
                        (reviewer_warnings(rules))
                        @if !rules.approval && state.open.iter().any(|one| self.waits_for_review(one)) { (remaining_approval(rules)) }
                    }
                    @if let Some(broken) = &state.broken {
                        p.notice.failed { span { "It may be half changed: " a href={ "/jobs/" (broken.job) } { (shorten(&broken.record.full_name, 80)) } " did not succeed for " (repo.commit_link(&broken.commit)) "." } }
                    }
                }
                @if !state.open.is_empty() {
                    ul.rows {
                        @for one in state.open.iter().take(MAX_OPEN_ROWS) {
                            li.row { div.grow { (self.status(one).pill()) " " (describe(repo, one)) } (self.review_button(one)) }
                        }
                    }
                    (omitted_count(state.open.len(), MAX_OPEN_ROWS))
                }
                div.more.actions {
                    span.grow { @if let Some(rules) = &rules { (describe_rules(rules)) } @else { "It has no rules." } }
                    @if let Some(newer) = newer { (self.deploy_button(newer, &format!("Return to {}", label(newer)))) }
                    @if let Some(older) = target { (self.deploy_button(older, &format!("Roll back to {}", label(older)))) }
                }
            }
        }
    }

    fn failure_reason(&self, one: &DeploymentView) -> Option<String> {
        let id =
            job_of(one).filter(|_| self.status(one).is_failure() || self.status(one) == Status::Rejected)?;
        self.queries.job_view_builder(api::now())(id, self.queries.job(id)?).reason
    }

    fn history_row(&self, one: &DeploymentView) -> Markup {
        html! {
            li.row {
                (self.status(one).icon())
                div.grow {
                    a href=(url_of(self.repo.name.as_str(), &one.environment)) { (shorten(&one.environment, 60)) } " · " (describe(self.repo, one))
                    @if let Some(reason) = self.failure_reason(one) { div.error[self.status(one).is_failure()] { (shorten(&reason, 300)) } }
                    @if one.is_partial && !one.is_current { div.muted { "Not all jobs of its run have deployed here." } }
                    @if let Some(why) = one.rollback_refusal.as_ref().filter(|_| !one.is_current) { div.muted { "It cannot be repeated: " (shorten(why, 300)) "." } }
                }
                @if one.is_current { (Status::Succeeded.pill_with("Current")) }
                @else if one.status == "succeeded" { (self.deploy_button(one, "Deploy again")) }
                @else { (self.status(one).pill()) }
                (self.review_button(one))
            }
        }
    }
}
