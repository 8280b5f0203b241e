//! Sums up what the builds have cost that the caller may see.

use std::cmp::Reverse;

use domain::{RepoId, Right, Subject};

use super::Queries;
use crate::dto::UsageRow;

impl Queries {
    /// `month` is a month, or a year.
    pub fn usage_rows(&self, repo: Option<RepoId>, month: &str) -> Vec<UsageRow> {
        let rows = self.state.usage.iter().filter(|(key, _)| {
            key.month.starts_with(month)
                && repo.is_none_or(|repo| key.repo == Some(repo))
                && self.has_right(Right::Read, Subject::owner(key.repo))
        });
        let seconds = |millis: u64| millis.saturating_add(500) / 1000;
        let mut rows = Vec::from_iter(rows.map(|(key, usage)| {
            UsageRow {
                month: key.month.to_string(),
                repo: key
                    .repo
                    .and_then(|id| self.repo(id))
                    .map_or_else(|| usage.repo_name.clone(), |repo| repo.name.to_string()),
                workflow: key.path.to_string(),
                attempts: usage.attempts,
                succeeded: *usage.succeeded,
                failed: *usage.failed,
                machine_seconds: seconds(usage.machine_millis),
                waiting_seconds: seconds(usage.waiting_millis),
                processor_seconds: seconds(usage.processor_millis),
            }
        }));
        rows.sort_by_cached_key(|row| Reverse((row.month.clone(), row.machine_seconds)));
        rows
    }
}
