//! Notices about debug runs, kept jobs, and jobs that a shell or untrusted files have reached.

use std::collections::BTreeMap;

use api::dto::JobView;
use common::duration;
use maud::{Markup, html};

use super::RunPage;
use crate::actions;

impl RunPage<'_> {
    pub(super) fn shell_notices(&self) -> Markup {
        let jobs = &self.view.jobs;
        let is_waiting = self.view.outcome.is_none() && jobs.iter().all(|job| job.kept_until.is_none());
        html! {
            @if let Some(seconds) = self.view.keep_seconds.filter(|_| is_waiting) {
                p.notice.held { "This is a debug run. A job that fails is kept for " (duration::format(u64::from(seconds) * 1000)) "." }
            }
            @for job in jobs {
                @if let Some(until) = job.kept_until { (self.kept_notice(job, until)) }
                @if !job.entered_by.is_empty() {
                    p.notice.held {
                        span { b { (name(job)) } " was entered by " (job.entered_by.join(", ")) ". It saved no caches or snapshots after that." }
                    }
                }
            }
            @for (influence, names) in jobs_by_influence(jobs) {
                p.notice.held { span { "The files of " b { (names.join(", ")) } " count as untrusted: " (influence) "." } }
            }
        }
    }

    fn kept_notice(&self, job: &JobView, until: u64) -> Markup {
        html! {
            p.notice.failed {
                span.grow {
                    a href={ "/jobs/" (job.id) } { b { (name(job)) } } " has failed and is kept. It finishes " (self.visit.time(until))
                    ". To enter it: " code { "troupe shell " (job.id) }
                }
                (actions::button(self.queries, self.id, &format!("/jobs/{}/release", job.id), "Release"))
            }
        }
    }
}

/// Groups the jobs, so that a large matrix gets one notice.
fn jobs_by_influence(jobs: &[JobView]) -> BTreeMap<&str, Vec<&str>> {
    let mut found = BTreeMap::<_, Vec<_>>::new();
    for job in jobs {
        for influence in &job.influences {
            found.entry(influence.as_str()).or_default().push(name(job));
        }
    }
    found
}

fn name(job: &JobView) -> &str {
    if job.name.trim().is_empty() { &job.key } else { &job.name }
}
