//! Exports the health assessment as metrics.

use metrics::{describe_gauge, gauge};

use super::CHECKS;
use super::assessment::Assessment;

const WELL_METRIC: &str = "troupe_health_well";
const TOLERATED_FAILURES_METRIC: &str = "troupe_health_tolerated_failures";
const PROBLEMS_METRIC: &str = "troupe_health_problems";
const FIT_METRIC: &str = "troupe_node_fit";
const BACKUP_METRIC: &str = "troupe_backup_timestamp_seconds";

pub fn describe() {
    describe_gauge!(WELL_METRIC, "1 if this node finds the cluster well, as `troupe health` does");
    describe_gauge!(TOLERATED_FAILURES_METRIC, "Voters that may still fail before the cluster stops");
    describe_gauge!(PROBLEMS_METRIC, "Warnings and critical findings of `troupe health`, by check");
    describe_gauge!(
        FIT_METRIC,
        "0 if this node takes no work because of its disk, its keys, its firewall, its driver or an overdue proof"
    );
    describe_gauge!(BACKUP_METRIC, "When the latest backup was taken, in seconds since 1970; 0 without one");
}

pub(super) fn record(assessment: &Assessment, is_fit: bool) {
    gauge!(WELL_METRIC).set(f64::from(u8::from(assessment.is_well())));
    gauge!(TOLERATED_FAILURES_METRIC).set(assessment.tolerated_failures as f64);
    gauge!(FIT_METRIC).set(f64::from(u8::from(is_fit)));
    for (check, _) in CHECKS {
        let problems = assessment.problems().filter(|(name, _)| *name == check).count();
        gauge!(PROBLEMS_METRIC, "check" => check).set(problems as f64);
    }
}

pub(super) fn record_backup(at: Option<domain::Timestamp>) {
    gauge!(BACKUP_METRIC).set(at.map_or(0.0, |at| (at.0 / 1000) as f64));
}
