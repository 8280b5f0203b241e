//! Applies a job's `permissions` to what Troupe answers in the forge's place.

use std::collections::BTreeMap;

use domain::{JobId, NewDefault};

use crate::JobView;

/// A permission that GitHub requires for reading from a private repository.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadPermission {
    /// Runs, their jobs and their artifacts.
    Actions,
    /// Commits.
    Contents,
}

impl ReadPermission {
    fn as_str(self) -> &'static str {
        match self {
            Self::Actions => "actions",
            Self::Contents => "contents",
        }
    }
}

/// The message begins with GitHub's own, because actions search for that text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("Resource not accessible by integration: {}", self.cause_text())]
pub struct MissingPermission {
    permission: ReadPermission,
    is_removed_by_policy: bool,
    /// False if the repository's edition lets the job read anyway.
    pub is_enforced: bool,
}

impl MissingPermission {
    /// Returns the warning for a job that may read anyway.
    #[must_use]
    pub fn warning(self) -> String {
        let edition = NewDefault::ReadsNeedPermissions.since();
        format!("{}; edition {edition} refuses such reads, as GitHub does", self.cause_text())
    }

    fn cause_text(self) -> String {
        let name = self.permission.as_str();
        if self.is_removed_by_policy {
            format!("a policy does not allow the permission `{name}: read`")
        } else {
            format!("the job's `permissions` lack `{name}: read`")
        }
    }
}

impl JobView {
    /// Returns None if the job has the permission, or needs none.
    #[must_use]
    pub fn missing_permission(&self, job: JobId, permission: ReadPermission) -> Option<MissingPermission> {
        let run = self.runs().get(&job.run)?;
        let repo = self.repos().get(&run.repo?)?;
        if !*run.event.verified.as_ref()?.is_private {
            return None;
        }
        let name = permission.as_str();
        // On GitHub, a setting of the repository decides what a job without `permissions` may read.
        let is_requested = self.stated_permissions(job).is_none_or(|stated| stated.contains_key(name));
        let mut allowed = BTreeMap::from([(name.to_owned(), "read".to_owned())]);
        let _violations = self.limit_permissions(&repo.name, &mut allowed);
        (!is_requested || allowed.is_empty()).then(|| MissingPermission {
            permission,
            is_removed_by_policy: allowed.is_empty(),
            is_enforced: self.has_default(repo, NewDefault::ReadsNeedPermissions),
        })
    }

    /// Like [`Self::missing_permission`], but returns None where the edition only warns.
    #[must_use]
    pub fn refused_read(&self, job: JobId, permission: ReadPermission) -> Option<MissingPermission> {
        self.missing_permission(job, permission).filter(|missing| missing.is_enforced)
    }
}
