//! Applies a job's `permissions` to what Troupe answers in the forge's place.

use std::collections::BTreeMap;

use domain::JobId;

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
    /// If so, no other token replaces the permission, because Troupe cannot check what that token may read.
    pub is_removed_by_policy: bool,
    /// False if the repository may be public. The job may then read anyway, with a warning.
    pub is_enforced: bool,
}

impl MissingPermission {
    /// Returns the warning for a job that may read anyway.
    #[must_use]
    pub fn warning(self) -> String {
        format!("{}; GitHub refuses such reads if the repository is private", self.cause_text())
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
        let is_private = *run.event.verified.as_ref()?.is_private;
        if is_private == Some(false) {
            return None;
        }
        let name = permission.as_str();
        // On GitHub, a setting of the repository decides what a job without `permissions` may read.
        let is_requested = self.stated_permissions(job).is_none_or(|stated| stated.contains_key(name));
        let mut allowed = BTreeMap::from([(name.to_owned(), "read".to_owned())]);
        let _violations = self.limit_permissions(&repo.name, &mut allowed);
        let is_removed_by_policy = allowed.is_empty();
        // Many public projects check out with `permissions: {}`, so a guess must not fail their builds.
        let is_enforced = is_private.is_some() || is_removed_by_policy;
        (!is_requested || is_removed_by_policy).then_some(MissingPermission {
            permission,
            is_removed_by_policy,
            is_enforced,
        })
    }

    /// Returns the refusal if a policy keeps the job from reading runs. Peers check this for their workers. They leave the
    /// job's own `permissions` to its node, because only that node sees which token a request has.
    #[must_use]
    pub fn policy_against_run_reads(&self, job: JobId) -> Option<MissingPermission> {
        self.missing_permission(job, ReadPermission::Actions).filter(|missing| missing.is_removed_by_policy)
    }
}
