//! The health check of the export of traces. Does no I/O.

use actors::checkup::TraceFailure;
use common::text::relative;

use super::assessment::Severity::{Notice, Warning};
use super::assessment::{Facts, Finding};
use super::node_checks::{checkups, finding_for};

/// A shorter outage, such as a restart of the collector, is only a notice.
const MAX_OUTAGE_MILLIS: u64 = 60_000;
/// A refusal is reported only for this long. Otherwise a cluster without further runs would stay unwell.
const MAX_REFUSAL_AGE_MILLIS: u64 = 24 * 3600 * 1000;

pub(super) fn traces(facts: &Facts) -> Vec<Finding> {
    let mut findings = Vec::from_iter(peers_without_export(facts));
    for (member, checkup) in checkups(facts) {
        let failure = checkup.traces.as_ref().and_then(|status| status.failure.as_ref());
        let finding = failure.and_then(|failure| failure_finding(facts, &member.name, failure));
        findings.extend(finding.map(|finding| finding.with_nodes(&[&member.name])));
    }
    findings
}

fn peers_without_export(facts: &Facts) -> Option<Finding> {
    if checkups(facts).all(|(_, checkup)| checkup.traces.is_none()) {
        return None;
    }
    let without = checkups(facts).filter(|(_, checkup)| checkup.traces.is_none());
    finding_for(&Vec::from_iter(without.map(|(member, _)| member.name.as_str())), |names| {
        let problem = format!("the export of traces is off on {names}, but on for other peers");
        Finding::new(Warning, problem, "give all peers the section [traces], because only the leader exports")
    })
}

fn failure_finding(facts: &Facts, node: &str, failure: &TraceFailure) -> Option<Finding> {
    match failure {
        TraceFailure::Unavailable { since, why } => {
            let severity = if facts.now.millis_since(*since) < MAX_OUTAGE_MILLIS { Notice } else { Warning };
            let began = relative(since.0, facts.now.0);
            let problem = format!("{node} cannot send traces (first failure {began}): {why}");
            let advice = "if the collector answers, read its log; otherwise start it, or correct \
                          traces.endpoint: it must take OTLP over HTTP, not gRPC";
            Some(Finding::new(severity, problem, advice))
        }
        TraceFailure::Refused { at, why } if facts.now.millis_since(*at) < MAX_REFUSAL_AGE_MILLIS => {
            let problem = format!("spans from {node} were refused {}: {why}", relative(at.0, facts.now.0));
            let advice = "read the collector's log; for a status below 500, also check traces.endpoint and traces.headers_file";
            Some(Finding::new(Warning, problem, advice))
        }
        TraceFailure::Refused { .. } => None,
    }
}
