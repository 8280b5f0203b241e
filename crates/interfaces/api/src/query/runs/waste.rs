//! Searches the runs of a period for waste, one page at a time.

use std::cmp::Reverse;
use std::ops::Range;

use clock::now;
use cluster_state::WasteTally;
use common::text::rfc3339;
use domain::{RepoId, Right, RunId, Subject, Timestamp};
use history::{Repos, RunSearch};

use super::{RunQueries, Runs};
use crate::dto::{FailingScheduleView, TwinBuildsView, UsageDayView, WaitingHourView, WasteView};

/// Only the old runs of one page are in memory at a time.
const RUNS_PER_PAGE: usize = 250;
const MAX_RUNS: usize = 5000;

impl Runs<'_> {
    /// If old runs are out of reach, the answer says so.
    pub(crate) async fn waste(&self, only: Option<RepoId>, period: Range<Timestamp>) -> WasteView {
        let mut search = RunSearch::new(self.known.repos_with_role(only), RUNS_PER_PAGE)
            .since(Some(RunId::from_parts(period.start, 0)))
            .before(RunId::from_parts(period.end, 0));
        let mut tally = WasteTally::default();
        let mut counted = 0;
        loop {
            let page = match self.search(search.clone()).await {
                Ok(page) => page,
                Err(problem) => {
                    return WasteView { error: Some(problem.detail), ..self.known.waste_view(&tally) };
                }
            };
            for (id, run) in page.iter() {
                tally.add(&page.queries.state, id, run, now());
            }
            let Some(last) = page.ids.get(RUNS_PER_PAGE - 1).copied() else {
                return self.known.waste_view(&tally);
            };
            counted += RUNS_PER_PAGE;
            if counted >= MAX_RUNS {
                return WasteView { cut_at: Some(last.timestamp().0), ..self.known.waste_view(&tally) };
            }
            search = search.before(last);
            tokio::task::yield_now().await;
        }
    }
}

impl RunQueries {
    /// Anybody sees the runs of a public repository, but not what they cost.
    fn repos_with_role(&self, only: Option<RepoId>) -> Repos {
        let all = self.repo_names().map(|(_, id)| Some(*id)).chain([None]);
        let chosen = all.filter(|repo| only.is_none() || *repo == only);
        Repos::Only(chosen.filter(|repo| self.has_right(Right::Read, Subject::owner(*repo))).collect())
    }

    fn waste_view(&self, tally: &WasteTally) -> WasteView {
        let name = |id: RepoId| self.repo(id).map(|repo| repo.name.to_string()).unwrap_or_default();
        let seconds = |millis: u64| millis.div_ceil(1000);
        let mut view = WasteView::default();
        for (workflow, cron, streak) in tally.failing_schedules() {
            view.failing_schedules.push(FailingScheduleView {
                repo: name(workflow.repo),
                workflow: workflow.path.to_string(),
                cron: cron.to_owned(),
                runs: streak.runs,
                machine_seconds: seconds(streak.machine_millis),
                last_run: streak.last_run.to_string(),
            });
        }
        for (workflow, twins) in tally.twin_builds() {
            view.built_twice.push(TwinBuildsView {
                repo: name(workflow.repo),
                workflow: workflow.path.to_string(),
                commits: twins.commits,
                machine_seconds: seconds(twins.machine_millis),
            });
        }
        for (hour, wait) in tally.waiting_hours() {
            view.waiting_hours.push(WaitingHourView {
                hour: *hour,
                runs: wait.runs,
                waiting_seconds: seconds(wait.millis),
            });
        }
        for (start, usage) in tally.days() {
            view.days.push(UsageDayView {
                day: rfc3339(start.0).chars().take("2026-03-31".len()).collect(),
                machine_seconds: seconds(usage.machine_millis),
                succeeded: usage.succeeded,
                failed: usage.failed,
            });
        }

        view.failing_schedules.sort_by_key(|one| Reverse(one.machine_seconds));
        view.built_twice.sort_by_key(|one| Reverse(one.machine_seconds));
        view.waiting_hours.sort_by_key(|one| Reverse(one.waiting_seconds));
        view
    }
}
