//! Finds a run's failed jobs, and reads what their logs and reports say.

use std::time::Duration;

use api::dto::FailureKindView;
use domain::{Job, JobId, Outcome};
use futures::{FutureExt, StreamExt, stream};

use super::RunPage;
use super::jobs::is_group;
use crate::log::{self, Excerpt};

/// A page reads the failures of a whole matrix, unless that takes too long. It links to a page with the others.
const MAX_READ_JOBS: usize = 256;
const TIME_LIMIT: Duration = Duration::from_secs(4);
const CONCURRENT_READS: usize = 8;

pub(super) struct FailedJob<'a> {
    pub(super) id: JobId,
    pub(super) job: &'a Job,
    pub(super) excerpt: Excerpt,
    /// Whether the job ran, but its log could not be read.
    pub(super) lacks_log: bool,
    /// Whether more may have gone wrong than its failed tests, as with an unreadable report or a lack of memory.
    pub(super) has_other_trouble: bool,
    /// The text by which the job is compared with others. None if failed tests explain its failure.
    pub(super) error: Option<String>,
    pub(super) kind: Option<FailureKindView>,
}

pub(super) fn is_unstarted_deployment(job: &Job) -> bool {
    job.attempts == 0 && job.environment.is_some()
}

impl FailedJob<'_> {
    /// Returns whether the job has failures that have no kind.
    pub(super) fn is_partly_classified(&self) -> bool {
        self.has_other_trouble || self.excerpt.tests.has_more || !self.excerpt.later_steps.is_empty()
    }
}

impl<'a> RunPage<'a> {
    /// The earliest comes first, because the first failure often causes the others. A rejection is no cause,
    /// and a gate is one only if there is no other.
    pub(super) fn failed_jobs(&self) -> Vec<(JobId, &'a Job)> {
        let has_failed = |job: &Job| job.result().is_some_and(Outcome::is_failure);
        let is_kept = |id: JobId| self.job_view(id).is_some_and(|job| job.kept_until.is_some());
        let only_through_members = |id: JobId, job: &Job| {
            is_group(job) && self.queries.group_members(id).any(|(_, job)| has_failed(job))
        };
        let mut failed = Vec::from_iter(self.queries.jobs_of(self.id));
        failed.retain(|(id, job)| is_kept(*id) || has_failed(job) && !only_through_members(*id, job));
        failed.retain(|(id, _)| !self.queries.is_rejected_job(*id));
        if failed.iter().any(|(id, _)| !self.queries.is_failed_gate(*id)) {
            failed.retain(|(id, _)| !self.queries.is_failed_gate(*id));
        }
        failed.sort_by_key(|(_, job)| job.finished_at);
        failed
    }

    /// Reads the first jobs, as many as the limits allow.
    pub(super) async fn read_failures(&self, jobs: &[(JobId, &'a Job)]) -> Vec<FailedJob<'a>> {
        let mut reads = Vec::new();
        for (id, job) in jobs.iter().take(MAX_READ_JOBS) {
            reads.push(self.read_failure(*id, job).boxed());
        }
        let all = stream::iter(reads).buffered(CONCURRENT_READS).take_until(tokio::time::sleep(TIME_LIMIT));
        all.collect::<Vec<_>>().boxed().await
    }

    async fn read_failure(&self, id: JobId, job: &'a Job) -> FailedJob<'a> {
        let excerpt = match job.attempts {
            0 => Some(Excerpt::default()),
            _ => log::excerpt(self.visit, self.queries, job.attempt_id(id)).await,
        };
        let lacks_log = excerpt.is_none();
        let excerpt = excerpt.unwrap_or_default();
        let kind = match job.outcome() {
            Some(Outcome::Lost) => Some(FailureKindView::for_lost_attempt()),
            // Its reason says all, such as which ref may deploy.
            _ if is_unstarted_deployment(job) => None,
            _ if job.attempts == 0 => Some(FailureKindView::for_unstarted_job()),
            _ => excerpt.tests.job_kind.clone(),
        };
        let reason = self.reason(id).unwrap_or_default();
        let error = match job.outcome() {
            // Their last lines only show how far they got.
            Some(Outcome::Lost | Outcome::TimedOut) => Some(reason.to_owned()),
            _ if !excerpt.tests.tests.is_empty() && !excerpt.tests.are_earlier => None,
            _ => Some(excerpt.error_text().unwrap_or_else(|| format!("{reason}\n{}", excerpt.last_text()))),
        };
        let summary = self.queries.attempt(job.attempt_id(id)).and_then(|attempt| attempt.test_summary());
        let listed = summary.and_then(|summary| summary.fingerprints.as_deref());
        let has_other_trouble =
            error.is_none() && listed.is_some_and(|tests| !tests.failed.is_empty() && !tests.are_only_cause);
        FailedJob { id, job, excerpt, lacks_log, has_other_trouble, error, kind }
    }
}
