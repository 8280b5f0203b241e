//! An attempt's log with its outline, from which any range of numbered lines can be read in bounded memory.

use std::io::{self, ErrorKind};
use std::ops::Range;

use domain::{Attempt, AttemptId, LogRemoval, Outcome, StepSpec};
pub use replication::logs::Collector;
use storage::logs::{Outline, Section};

use crate::query::RunQueries;
use crate::services::Api;

pub struct LogWithOutline<'a> {
    pub(super) api: &'a Api,
    pub(super) storage: replication::ClusterStorage,
    pub(super) queries: &'a RunQueries,
    pub id: AttemptId,
    pub attempt: &'a Attempt,
    /// The attempt id under which the log is stored. For a reused job, this may be the original attempt.
    pub stored_as: AttemptId,
    pub(super) is_kept: bool,
    pub specs: Vec<StepSpec>,
    pub outline: Outline,
}

impl<'a> LogWithOutline<'a> {
    pub async fn open(api: &'a Api, queries: &'a RunQueries, id: AttemptId) -> io::Result<Self> {
        Self::open_or_empty(api, queries, id, false).await
    }

    /// Takes an expired log for an empty one if a report has failed tests, because those stay with the run.
    pub async fn open_for_failure(api: &'a Api, queries: &'a RunQueries, id: AttemptId) -> io::Result<Self> {
        let summary = queries.attempt(id).and_then(Attempt::test_summary);
        let has_tests = summary.is_some_and(|summary| summary.is_from_reports && summary.failed > 0);
        Self::open_or_empty(
            api,
            queries,
            id,
            has_tests && queries.log_removal(id) == Some(LogRemoval::Expired),
        )
        .await
    }

    async fn open_or_empty(
        api: &'a Api,
        queries: &'a RunQueries,
        id: AttemptId,
        may_be_gone: bool,
    ) -> io::Result<Self> {
        let attempt = queries.attempt(id).ok_or(ErrorKind::NotFound)?;
        // A rerun takes over only sealed logs. An unsealed log must be read under the original job's id.
        let original = queries.reused_from(id.job).filter(|_| !queries.has_sealed_log(id));
        let stored_as = AttemptId { job: original.unwrap_or(id.job), ..id };
        let storage = queries.storage_for_log(api, stored_as);
        let outline = match storage.log_outline(stored_as).await {
            Err(error)
                if error.kind() == ErrorKind::NotFound
                    && (may_be_gone || attempt.log_bytes == 0 && queries.log_removal(id).is_none()) =>
            {
                Outline::default()
            }
            outline => outline?,
        };
        let is_kept = queries.is_kept(id);
        let specs = queries.step_specs(id.job);
        Ok(Self { api, storage, queries, id, attempt, stored_as, is_kept, specs, outline })
    }

    #[must_use]
    pub fn section(&self, step: usize) -> Option<&Section> {
        self.outline.section_of(step)
    }

    #[must_use]
    pub fn has_begun(&self, step: usize) -> bool {
        self.attempt.steps.get(step).is_some_and(|result| result.started_at.0 > 0)
            || self.section(step).is_some()
    }

    /// Returns how a step has ended. One that began but has no reported outcome, as on a lost node, gets the
    /// attempt's.
    #[must_use]
    pub fn step_outcome(&self, step: usize) -> Option<Outcome> {
        let own = self.attempt.steps.get(step).and_then(|result| result.outcome);
        own.or(self
            .attempt
            .outcome
            .map(|outcome| if self.has_begun(step) { outcome } else { Outcome::Skipped }))
    }

    /// Returns a step's evaluated name, or else the one in its file. None if both are blank.
    #[must_use]
    pub fn step_name(&self, step: usize) -> Option<&str> {
        let names =
            [self.attempt.steps.get(step).map(|one| &one.name), self.specs.get(step).map(|one| &one.name)];
        names.into_iter().flatten().map(String::as_str).find(|name| !name.trim().is_empty())
    }

    /// Returns a step's script as its file has it. None for an action.
    #[must_use]
    pub fn script(&self, step: usize) -> Option<&str> {
        match &self.specs.get(step)?.action {
            domain::Action::Run { script, .. } => Some(script.trim_end()),
            _ => None,
        }
    }

    /// Returns a step's directory as its file has it. Empty for the workspace.
    #[must_use]
    pub(super) fn working_directory(&self, step: usize) -> &str {
        match self.specs.get(step).map(|spec| &spec.action) {
            Some(domain::Action::Run { working_directory, .. }) => working_directory,
            _ => "",
        }
    }

    /// Feeds a range of log lines to `collector`.
    pub async fn collect<C: Collector>(&self, range: Range<u64>, collector: C) -> io::Result<C> {
        self.storage.collect_lines(self.stored_as, &self.outline, range, collector).await
    }
}
