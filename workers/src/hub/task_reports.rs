//! Limits what workers report about their background tasks.

use actors::checkup::TaskReport;
use common::tasks::MAX_ERROR_CHARS;
use common::text::{one_line, shorten};
use domain::NodeId;

/// A worker runs only a few kinds of task.
const MAX_TASKS: usize = 24;
const MAX_NAME_CHARS: usize = 40;
/// The part of a checkup that the tasks of all workers may take.
const MAX_BYTES: usize = 48 << 10;
/// More than the id, the times and the lengths of one report take.
const FIXED_BYTES: usize = 56;

/// Cuts a worker's reports to size, because a peer does not trust its workers.
pub(super) fn accept(reports: Vec<TaskReport>) -> Vec<TaskReport> {
    let cut = |report: &TaskReport| TaskReport {
        name: one_line(&shorten(&report.name, MAX_NAME_CHARS)),
        error: report.error.as_ref().map(|(at, text)| (*at, one_line(&shorten(text, MAX_ERROR_CHARS)))),
        ..*report
    };
    reports.iter().take(MAX_TASKS).map(cut).collect()
}

/// Keeps the lasting failures first, then the other failures, then the tasks that work.
pub(super) fn fit_into_checkup(reports: &mut Vec<(NodeId, TaskReport)>) {
    reports.sort_by_key(|(_, report)| (!report.is_lasting, report.failing_since.is_none()));
    let mut bytes = 0;
    reports.retain(|(_, report)| {
        bytes += FIXED_BYTES + report.name.len() + report.error.as_ref().map_or(0, |(_, text)| text.len());
        bytes <= MAX_BYTES
    });
}

#[cfg(test)]
mod tests {
    use domain::Timestamp;

    use super::*;

    #[test]
    fn one_failure_among_many_wordy_workers_stays_in_the_checkup() {
        let error = Some((Timestamp(1), "ä\n".repeat(5000)));
        let accepted =
            accept(vec![TaskReport { name: "n".repeat(5000), error, ..TaskReport::default() }; 100]);
        assert_eq!(accepted.len(), MAX_TASKS);
        let mut all = Vec::from_iter((0..1000).map(|id| (NodeId(id), accepted[0].clone())));
        all[999].1.failing_since = Some(Timestamp(1));
        fit_into_checkup(&mut all);
        assert_eq!(all[0].0, NodeId(999));
        let mut bytes = Vec::new();
        codec::encode_into(&all, &mut bytes).unwrap();
        assert!(all.len() > MAX_TASKS && bytes.len() <= MAX_BYTES, "{} in {} bytes", all.len(), bytes.len());
    }
}
