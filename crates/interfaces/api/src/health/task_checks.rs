//! The health check of the background tasks of peers and workers. Does no I/O.

use std::collections::BTreeMap;

use actors::checkup::TaskReport;
use common::tasks::{Task, Visibility};
use common::text::{count, relative};

use super::assessment::Severity::{Notice, Warning};
use super::assessment::{Facts, Finding, join_names};

/// Returns each report with the name of its node, ordered by node and task.
pub(crate) fn task_reports(facts: &Facts) -> Vec<(&str, &TaskReport)> {
    let mut reports = Vec::new();
    for peer in &facts.members {
        let Some(checkup) = &peer.checkup else { continue };
        reports.extend(checkup.tasks.iter().map(|report| (peer.name.as_str(), report)));
        for (worker, report) in checkup.workers.tasks.iter() {
            reports.extend(facts.state.member_name(*worker).map(|name| (name.as_str(), report)));
        }
    }
    reports.sort_by_key(|&(node, report)| (node, &report.name));
    reports
}

/// Makes one finding of a task that fails on several nodes.
pub(super) fn tasks(facts: &Facts) -> Vec<Finding> {
    let mut failing = BTreeMap::<_, Vec<_>>::new();
    for (node, report) in task_reports(facts).into_iter().filter(|(_, report)| needs_finding(report)) {
        failing.entry(&report.name).or_default().push((node, report));
    }
    failing.values().filter_map(|reports| finding(facts, reports)).collect()
}

fn needs_finding(report: &TaskReport) -> bool {
    report.failing_since.is_some()
        && match Task::from_name(&report.name).map(|task| task.rules().visibility) {
            Some(Visibility::AtOnce) => true,
            Some(Visibility::WhenLasting) | None => report.is_lasting,
            Some(Visibility::OwnCheck | Visibility::Proof) => false,
        }
}

pub(super) fn finding(facts: &Facts, reports: &[(&str, &TaskReport)]) -> Option<Finding> {
    let (_, worst) = reports.iter().min_by_key(|(_, report)| (!report.is_lasting, report.failing_since))?;
    let rules = Task::from_name(&worst.name).map(Task::rules);
    let nodes = Vec::from_iter(reports.iter().map(|(node, _)| *node));
    let mut problem = format!(
        "{} cannot {} (task {}, first failure {}): {}",
        join_names(&nodes),
        rules.map_or("do some work", |rules| rules.action),
        worst.name,
        relative(worst.failing_since?.0, facts.now.0),
        worst.error.as_ref().map_or("", |(_, text)| text),
    );
    if worst.other_failures > 0 {
        let others = count(worst.other_failures as usize, "other failure");
        problem.push_str(&format!("; the node's log names {others}"));
    }
    let advice = rules.map_or("read the log of that node", |rules| rules.advice);
    Some(Finding::new(if worst.is_lasting { Warning } else { Notice }, problem, advice).with_nodes(&nodes))
}
