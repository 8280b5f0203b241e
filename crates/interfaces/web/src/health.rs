//! The health of the cluster: the banner of every page, and the list of findings.

use api::health::{Report, Severity};
use common::text::count;
use maud::{Markup, html};

use crate::html::widgets::{answer, message, table_card};
use crate::html::{Banner, Status};

fn status(severity: Severity) -> Status {
    match severity {
        Severity::Critical => Status::Failed,
        Severity::Warning => Status::Held,
        Severity::Notice => Status::Skipped,
    }
}

/// Findings may name any repository, so a viewer who does not see the whole cluster gets only the summary.
pub(super) fn banner(Report { facts, assessment, .. }: &Report, sees_cluster: bool) -> Banner {
    let worst = assessment.problems().next().map(|(_, finding)| finding);
    Banner {
        status: worst.map_or(Status::Succeeded, |finding| status(finding.severity)),
        summary: assessment.summary(facts.has_leader),
        problem: worst.filter(|_| sees_cluster).map(|finding| finding.problem.clone()),
    }
}

pub(super) fn findings(report: &Report) -> Markup {
    let rows = html! {
        @for (check, finding) in &report.assessment.findings {
            tr {
                td { (status(finding.severity).pill_with(finding.severity.as_str())) } td { (check) }
                td { (message(&finding.problem)) } td { (message(&finding.advice)) }
            }
        }
    };
    let Banner { status, summary, .. } = banner(report, true);
    let verdict =
        if report.assessment.is_well() && report.assessment.keeps_access() && report.facts.has_leader {
            answer(
                status,
                "The cluster is well",
                html! { p { (describe_margin(report.assessment.tolerated_failures)) } },
            )
        } else {
            answer(status, &summary, html! {})
        };
    html! {
        div #findings {
            (verdict)
            @if !rows.0.is_empty() { (table_card("Findings", &["Severity", "Check", "Finding", "To do"], "", rows)) }
        }
    }
}

fn describe_margin(tolerated_failures: usize) -> String {
    match tolerated_failures {
        0 => "It stops if a peer fails. Three peers survive the loss of one.".to_owned(),
        peers => format!("It survives the loss of {}.", count(peers, "peer")),
    }
}
