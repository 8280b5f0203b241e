//! Lists jobs and deliveries, one page at a time.

use std::ops::Bound;

use clock::now;
use domain::{DeliveryId, JobId, RepoId, RunId, Timestamp};
use history::{Limit, Repos, RunQuery, RunSearch};

use super::{RunQueries, Runs};
use crate::dto::{DeliveryView, JobView};
use crate::page::{Page, PageRequest};
use crate::problem::Problem;

/// Number of deliveries to scan before yielding to other tasks.
const DELIVERIES_PER_TURN: usize = 4096;

impl Runs<'_> {
    pub(crate) async fn job_page(
        &self,
        page: PageRequest<JobId>,
        job_state: Option<&'static str>,
        only_to_review: bool,
    ) -> Result<Page<JobView>, Problem> {
        let mut queries = self.known.clone();
        if only_to_review {
            queries = self.for_reviews(None).await;
        } else if self.has_old_runs() && job_state.is_none_or(|name| name == "finished") {
            queries = self.load(vec![self.search_for_jobs(page).into()]).await?;
        }
        queries.scan(move |queries| queries.job_page(page, job_state, only_to_review, now())).await
    }

    /// Returns the search for enough finished jobs to fill a page.
    fn search_for_jobs(&self, page: PageRequest<JobId>) -> RunSearch {
        let known = self.known.state.jobs.range((Bound::Unbounded, page.end())).rev();
        let last = known
            .filter(|(id, job)| job.outcome().is_some() && self.known.can_see_run(id.run))
            .nth(page.limit);
        let search = RunSearch {
            ids: RunId(0)..=page.cursor.map_or(RunId(u128::MAX), |cursor| cursor.run),
            limit: Limit::Jobs(page.limit + 1),
            ..RunSearch::new(self.visible_repos(Repos::All), 0)
        };
        search.since(last.map(|(id, _)| id.run))
    }

    pub(crate) async fn delivery_page(
        &self,
        only: Option<RepoId>,
        page: PageRequest<DeliveryId>,
        only_pending: bool,
    ) -> Result<Page<DeliveryView>, Problem> {
        let mut queries = self.known.clone();
        let mut found = queries.loaded_deliveries(only, page, only_pending).await;
        if self.has_old_runs() && !only_pending {
            let first = found.get(page.limit).copied().unwrap_or(DeliveryId(0));
            let old = RunQuery::Deliveries {
                repos: self.visible_repos(only.map_or(Repos::All, |repo| Repos::Only(vec![Some(repo)]))),
                ids: first..=page.cursor.unwrap_or(DeliveryId(u128::MAX)),
                // The cursor's own delivery is among those found.
                limit: page.limit + 2,
            };
            queries = self.load(vec![old]).await?;
            found = queries.loaded_deliveries(only, page, only_pending).await;
        }
        let views =
            found.into_iter().filter_map(|id| Some((id, queries.delivery_view(id, queries.delivery(id)?))));
        Ok(Page::take(page.limit, views))
    }
}

impl RunQueries {
    fn job_page(
        &self,
        page: PageRequest<JobId>,
        job_state: Option<&str>,
        only_to_review: bool,
        now: Timestamp,
    ) -> Page<JobView> {
        let view = self.job_view_builder(now);
        let newest_first = self.state.jobs.range((Bound::Unbounded, page.end())).rev();
        let matching = newest_first.filter(|(id, job)| {
            job_state.is_none_or(|name| job.state.as_str() == name)
                && self.can_see_run(id.run)
                && (!only_to_review || self.may_review(**id))
        });
        Page::take(page.limit, matching.map(|(id, job)| (*id, view(*id, job))))
    }

    /// Collects one delivery beyond the limit, to find out whether there is a next page.
    async fn loaded_deliveries(
        &self,
        only: Option<RepoId>,
        page: PageRequest<DeliveryId>,
        only_pending: bool,
    ) -> Vec<DeliveryId> {
        let mut found = Vec::new();
        for (seen, id) in self.delivery_ids(page.end(), only_pending).enumerate() {
            if found.len() > page.limit {
                break;
            }
            if self.delivery(*id).is_some_and(|one| only.is_none_or(|only| only == one.repo)) {
                found.push(*id);
            }
            if (seen + 1) % DELIVERIES_PER_TURN == 0 {
                tokio::task::yield_now().await;
            }
        }
        found
    }

    /// Returns the delivery ids up to `end`, newest first. Includes hidden deliveries, so that a caller that looks
    /// each one up can count its work.
    fn delivery_ids(
        &self,
        end: Bound<DeliveryId>,
        only_pending: bool,
    ) -> Box<dyn Iterator<Item = &DeliveryId> + Send + '_> {
        let range = (Bound::Unbounded, end);
        match only_pending {
            true => Box::new(self.state.pending_deliveries.range(range).rev().map(|(id, ())| id)),
            false => Box::new(self.state.deliveries.range(range).rev().map(|(id, _)| id)),
        }
    }
}
