//! The hosts that a job has contacted, on its own page and on its run's.

use std::collections::BTreeMap;

use api::dto::network_records::{
    ContactResultName, NetworkContactView, NetworkRecordState, NetworkRecordView,
};
use api::query::RunQueries;
use common::text::{count, shorten};
use domain::{AttemptId, RunId};
use maud::{Markup, html};

use crate::fragments::job_name;
use crate::html::Status;
use crate::html::widgets::{message, table};
use crate::visit::Visit;

/// Further contacts are folded, unless they are new or a rule is against them.
const MAX_OPEN_ROWS: usize = 30;
const MAX_NEW_HOSTS: usize = 5;

fn branch_name(git_ref: &str) -> &str {
    git_ref.strip_prefix("refs/heads/").unwrap_or(git_ref)
}

pub(crate) fn card(record: &NetworkRecordView) -> Markup {
    let mut open = Vec::new();
    let mut folded = Vec::new();
    for (at, contact) in record.contacts.iter().enumerate() {
        let is_open = at < MAX_OPEN_ROWS || contact.is_new || contact.result != ContactResultName::Allowed;
        if is_open { open.push(contact) } else { folded.push(contact) }
    }
    let rules = Vec::from_iter(record.rules.iter().map(|rule| format!("{} ({})", rule.name, rule.mode)));
    let has_new = record.contacts.iter().any(|contact| contact.is_new);
    html! {
        section #network .card {
            h2 { "Network" }
            @if record.state == NetworkRecordState::Recorded { (contact_table("Contacted hosts", record, &open)) }
            @if !folded.is_empty() {
                details {
                    summary.more { (count(folded.len(), "more contact")) }
                    (contact_table("More contacted hosts", record, &folded))
                }
            }
            @for caveat in record.caveats() { p.more { (caveat) } }
            @if let Some(git_ref) = record.compared_with.as_deref().filter(|_| has_new) {
                p.more { "A host is new if this job has not contacted it in earlier runs of " (branch_name(git_ref)) "." }
            }
            @if !rules.is_empty() { p.more { "In force: " (rules.join(", ")) "." } }
        }
    }
}

fn contact_table(name: &str, record: &NetworkRecordView, contacts: &[&NetworkContactView]) -> Markup {
    let rows = html! {
        @for contact in contacts {
            tr {
                td.prose {
                    code { (contact.endpoint()) }
                    @if contact.is_new { " " (Status::Running.pill_with("new")) }
                    @if let Some(objection) = contact.objection() {
                        @let tone = if contact.result == ContactResultName::Refused { Status::Failed } else { Status::Held };
                        " " (tone.pill_with(contact.result.as_str()))
                        div.muted { (message(&objection)) }
                    }
                }
                td {
                    @if let Some(step) = contact.step {
                        a href={ "?attempt=" (record.attempt) "&step=" (step) } { (contact.origin()) }
                    } @else { (contact.origin()) }
                }
                td { (contact.protocol) }
                td { (contact.count) }
            }
        }
    };
    let if_empty =
        if record.gaps.is_empty() { "This job has contacted no host." } else { "The record has no host." };
    table(name, &["Host", "From", "Protocol", "Count"], if_empty, rows)
}

/// Renders nothing unless a job of the run has contacted a new host.
pub(crate) async fn new_hosts_notice(visit: &Visit, queries: &RunQueries, run: RunId) -> Markup {
    let new = Box::pin(queries.runs(&visit.api).new_hosts(run)).await;
    let mut jobs_by_host = BTreeMap::<&str, Vec<(AttemptId, &str)>>::new();
    for (job_id, job) in queries.jobs_of(run) {
        let Some(hosts) = new.by_job.get(&job.key).filter(|hosts| !hosts.is_empty()) else { continue };
        for (id, attempt) in queries.attempts_of(job_id) {
            let endpoints = attempt.network_record().into_iter().flat_map(|record| record.endpoints());
            for (host, _) in endpoints.filter(|(host, _)| hosts.contains_key(*host)) {
                let jobs = jobs_by_host.entry(host).or_default();
                if jobs.last().is_none_or(|(last, _)| last.job != job_id) {
                    jobs.push((*id, job_name(job)));
                }
            }
        }
    }
    html! {
        @if !jobs_by_host.is_empty() {
            div.notice.held { div {
                b { (count(jobs_by_host.len(), "new host")) } ", compared with earlier runs of " (branch_name(&new.git_ref)) ":"
                @for (host, jobs) in jobs_by_host.iter().take(MAX_NEW_HOSTS) {
                    @let (id, name) = jobs[0];
                    div {
                        code { (host) } " in "
                        a href={ "/jobs/" (id.job) "?attempt=" (id.number) "#network" } { (shorten(name, 80)) }
                        @if jobs.len() > 1 { " and " (count(jobs.len() - 1, "other job")) }
                    }
                }
                @if jobs_by_host.len() > MAX_NEW_HOSTS {
                    div { code { "troupe network hosts " (run) } " lists them all." }
                }
            } }
        }
    }
}
