//! Shows where the time of a run's jobs went, and what became of their set-ups.

use std::cmp::Reverse;

use api::dto::{JobView, SetupView, TimePart, format_millis};
use common::text::count;
use domain::JobId;
use maud::{Markup, html};

use super::RunPage;
use crate::html::widgets::{empty, table};

/// Smaller savings and waits are not worth a hint.
const MIN_HINT_MILLIS: u64 = 2000;
/// A time stands out if it differs from the usual one by this much, and by a quarter.
const MIN_DIFFERENCE_MILLIS: u64 = 1000;

impl RunPage<'_> {
    pub(super) fn times(&self) -> Markup {
        let path = self.longest_path();
        let mut others = Vec::from_iter(self.view.jobs.iter().filter(|job| has_times(job)));
        others.retain(|job| path.iter().all(|on_path| on_path.id != job.id));
        others.sort_by_key(|job| Reverse(total_millis(job)));
        let is_only_job = path.len() + others.len() == 1;
        let ends =
            std::iter::once(self.run.created_at.0).chain(path.iter().filter_map(|job| job.finished_at));
        let body = html! {
            @if !is_only_job { p.tally { "The longest path" @if self.run.outcome.is_none() { " so far" } ": the job that ended last, after the jobs that it waited for. Times include the queue." } }
            ol #longest-path .rows {
                @for (job, earlier_end) in path.iter().zip(ends) {
                    @let gap = job.queued_at.unwrap_or(0).saturating_sub(earlier_end);
                    @if gap >= MIN_HINT_MILLIS {
                        li.row.muted {
                            span.grow { (if job.attempts > 1 { "Earlier attempts" } else if job.approved_by.is_some() { "Waited for approval" } else { "Waited for its turn" }) }
                            span { (format_millis(gap)) }
                        }
                    }
                    li { (self.job_times(job, is_only_job)) }
                }
            }
            @if !others.is_empty() {
                details {
                    summary.more { (count(others.len(), "other job")) ", longest first" }
                    ul.rows { @for job in &others { li { (self.job_times(job, false)) } } }
                }
            }
        };
        html! { div.card { @if path.is_empty() { (empty("No job has ended yet.")) } @else { (body) } } }
    }

    /// Goes back from the job that ended last, each time to the needed job that ended last.
    fn longest_path(&self) -> Vec<&JobView> {
        let mut path = Vec::new();
        let mut candidates = Vec::from_iter(self.queries.jobs_of(self.id));
        candidates.retain(|(id, _)| self.job_view(*id).is_some_and(has_times));
        while let Some((last, _)) = candidates.into_iter().max_by_key(|(_, job)| job.finished_at) {
            path.extend(self.job_view(last).filter(|job| has_times(job)));
            let needs = self
                .job_and_groups(last)
                .filter_map(|id| self.queries.job(id))
                .flat_map(|job| job.needs.iter());
            let needed = needs.map(|index| JobId { index: *index, ..last });
            candidates =
                needed.filter_map(|id| Some(self.leaves(id, self.queries.job(id)?))).flatten().collect();
        }
        path.reverse();
        path
    }

    fn job_times(&self, job: &JobView, is_open: bool) -> Markup {
        let total = total_millis(job);
        let usual = job.time.iter().filter_map(|part| part.usual_millis).reduce(|sum, one| sum + one);
        let rows = html! { @for part in &job.time { (part_row(part)) } };
        html! {
            details.times open[is_open] {
                summary.row {
                    span.grow {
                        b { (job.name) }
                        @if let Some(setup) = &job.setup { br; span.muted { (describe(setup)) } }
                        @if let Some(cache) = &job.build_cache { br; span.muted { (cache.describe()) } }
                    }
                    span { (format_millis(total)) @if let Some(usual) = usual { span.muted { ", usually " (format_millis(usual)) } } }
                }
                @if let Some(setup) = &job.setup { (self.setup_details(setup)) }
                (table(&format!("Time of {}", job.name), &["Part", "Took", "Usually"], "", rows))
            }
        }
    }

    fn setup_details(&self, setup: &SetupView) -> Markup {
        html! {
            @if let Some(builder) = &setup.builder {
                p.padded { a href={ "/runs/" (builder) } { "Open the run " (if setup.reuse == "hit" { "that built the snapshot" } else { "for the next snapshot" }) } }
            } @else if setup.reuse == "off" && setup.millis >= MIN_HINT_MILLIS {
                p.padded.muted {
                    "An administrator can turn reuse on: "
                    code { "troupe repo edit " (self.view.repo.as_deref().unwrap_or_default()) " --reuse-setup true" }
                }
            }
        }
    }
}

fn has_times(job: &JobView) -> bool {
    !job.time.is_empty() && job.reused_from.is_none()
}

/// This is not the sum of the parts, because those of background steps overlap.
fn total_millis(job: &JobView) -> u64 {
    job.finished_at.zip(job.queued_at).map_or(0, |(end, start)| end.saturating_sub(start))
}

/// Says nothing of a set-up that is too short to be worth reusing, as when it installs nothing.
fn describe(setup: &SetupView) -> String {
    if setup.reuse != "hit" && setup.millis < MIN_HINT_MILLIS && setup.builder.is_none() {
        String::new()
    } else {
        setup.describe(|_| "an earlier run".to_owned())
    }
}

fn part_row(part: &TimePart) -> Markup {
    let stands_out = |usual: &u64| usual.abs_diff(part.millis) >= MIN_DIFFERENCE_MILLIS.max(usual / 4);
    html! {
        tr {
            td { @if let Some(step) = part.step { span.muted { (step) } " " b { (part.name) } } @else { (part.name) } }
            td {
                (format_millis(part.millis))
                @if let Some(usual) = part.usual_millis.filter(stands_out) {
                    " " span.tag { (if usual < part.millis { "slower" } else { "faster" }) }
                }
            }
            td.muted { (part.usual_millis.map(format_millis).unwrap_or_default()) }
        }
    }
}
