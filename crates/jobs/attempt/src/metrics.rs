//! The names of the metrics that attempts record.

pub const REPORTS_REFUSED: &str = "troupe_reports_refused_total";
pub const EVICTIONS: &str = "troupe_evictions_total";
/// The `kind` of [`EVICTIONS`] for mirrors.
pub const MIRROR_KIND: &str = "mirror";
pub const ENGINE_USED: &str = "troupe_disk_budget_used_bytes";
pub const ENGINE_BUDGET: &str = "troupe_disk_budget_bytes";
