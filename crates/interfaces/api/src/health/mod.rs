//! Checks the health of the cluster (docs/adr/0030).
//!
//! Every node asks all other nodes for their status (a checkup), and computes its own assessment. The assessment
//! therefore needs neither a leader nor free disk space.

mod access_checks;
pub(crate) mod assessment;
mod backup_checks;
mod clock_checks;
mod identity_checks;
mod image_checks;
mod keep_checks;
mod leadership;
mod metrics;
mod monitor;
mod node_checks;
pub mod obstacles;
mod pool_checks;
mod progress_checks;
mod queue_checks;
mod stuck_checks;
mod task_checks;
mod trace_checks;
pub(crate) mod work_checks;
mod worker_checks;

pub use assessment::Severity;
use assessment::{Assessment, Facts, Finding};
pub(crate) use backup_checks::last_backup_at;
pub use metrics::describe as describe_metrics;
pub use monitor::Monitor;
pub use monitor::{Condition, LocalNode, Report};
pub(crate) use task_checks::task_reports;

type Check = fn(&Facts) -> Vec<Finding>;

/// The checks of work that a drill leaves undone on purpose.
const NOT_IN_A_DRILL: [&str; 8] =
    ["pools", "queue", "access", "deliveries", "stuck", "statuses", "statements", "connections"];

/// All health checks by name. The names appear in the API and in metric labels.
const CHECKS: [(&str, Check); 38] = [
    ("quorum", node_checks::quorum),
    ("state", node_checks::state),
    ("nodes", node_checks::nodes),
    ("progress", progress_checks::progress),
    ("links", progress_checks::links),
    ("disk", node_checks::disk),
    ("keys", node_checks::keys),
    ("firewall", node_checks::firewall),
    ("driver", node_checks::driver),
    ("kernel", node_checks::kernel),
    ("actors", node_checks::actors),
    ("tasks", task_checks::tasks),
    ("quarantine", node_checks::quarantine),
    ("lag", node_checks::lag),
    ("clocks", clock_checks::clocks),
    ("certificates", node_checks::certificates),
    ("ca", identity_checks::ca),
    ("identities", identity_checks::identities),
    ("settings", node_checks::settings),
    ("workers", worker_checks::workers),
    ("pools", pool_checks::pools),
    ("images", image_checks::images),
    ("copies", work_checks::copies),
    ("deliveries", work_checks::deliveries),
    ("queue", queue_checks::queue),
    ("stuck", stuck_checks::stuck),
    ("statuses", work_checks::statuses),
    ("statements", work_checks::statements),
    ("connections", work_checks::connections),
    ("access", access_checks::access),
    ("traces", trace_checks::traces),
    ("trust", work_checks::trust),
    ("upgrade", node_checks::upgrade),
    ("backup", backup_checks::age),
    ("backup_failures", backup_checks::failures),
    ("backup_damage", backup_checks::damage),
    ("history", keep_checks::history),
    ("restore", keep_checks::restore),
];

impl Assessment {
    pub fn from_facts(facts: &Facts) -> Self {
        let by_check = CHECKS.map(|(name, check)| check(facts).into_iter().map(move |found| (name, found)));
        let mut findings: Vec<_> = by_check.into_iter().flatten().collect();
        findings.retain(|(check, _)| !(facts.state.is_drill() && NOT_IN_A_DRILL.contains(check)));
        findings.sort_by_key(|(_, finding)| finding.severity);
        Self { tolerated_failures: facts.tolerated_failures(), findings }
    }
}
