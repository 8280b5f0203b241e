//! The names of the metrics that attempts record.

pub const REPORTS_REFUSED: &str = "troupe_reports_refused_total";
pub const EVICTIONS: &str = "troupe_evictions_total";
/// The `kind` of [`EVICTIONS`] for mirrors.
pub const MIRROR_KIND: &str = "mirror";
pub const ENGINE_USED: &str = "troupe_disk_budget_used_bytes";
pub const ENGINE_BUDGET: &str = "troupe_disk_budget_bytes";
pub const TRASH_WAITING: &str = "troupe_trash_directories";
pub const TRASH_DELETED: &str = "troupe_trash_deleted_total";
pub const PREPARED_READY: &str = "troupe_prepared_ready";
pub const PREPARED_REQUESTS: &str = "troupe_prepared_requests_total";
