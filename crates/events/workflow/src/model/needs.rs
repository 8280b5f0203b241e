//! Checks `needs` for unknown jobs and cycles. Rules: actions/languageservices
//! `workflow-parser/src/model/converter/jobs.ts`.

use std::collections::HashMap;

use super::job::Job;
use crate::diagnostic::{Position, excerpt};
use crate::diagnostic_list::Diagnostics;

/// Maximum number of job ids listed in an error. Keeps the messages small when many `needs` are wrong.
const MAX_SHOWN: usize = 10;

pub(super) fn check(jobs: &[Job], at: Position, diags: &mut Diagnostics) {
    let places: HashMap<&str, usize> =
        jobs.iter().enumerate().map(|(at, job)| (job.id.value.as_str(), at)).collect();
    if jobs.iter().all(|job| !job.needs.is_empty()) {
        let first = jobs.first().map(|job| excerpt(&job.id.value));
        let here =
            first.map(|job| format!(" Here the needs of job {job:?} lead to a cycle or to an unknown job"));
        let message = "The workflow must contain at least one job with no dependencies.";
        diags.invalid(at, format!("{message}{}", here.unwrap_or_default()));
        return;
    }
    let done = runnable_jobs(jobs, &places);
    report_unknown_needs(jobs, &places, diags);
    for (job, _) in jobs.iter().zip(&done).filter(|(_, done)| !**done) {
        for need in &job.needs {
            let Some(place) = places.get(need.value.as_str()) else { continue };
            if done[*place] {
                continue;
            }
            let name = excerpt(&job.id.value);
            let need_name = excerpt(&need.value);
            diags.invalid(
                need.at,
                format!(
                    "Job '{name}' depends on job '{need_name}' which creates a cycle in the dependency graph."
                ),
            );
        }
    }
}

/// Returns one flag per job: true if the job can eventually run, false if it depends on a cycle or an unknown
/// job.
fn runnable_jobs(jobs: &[Job], places: &HashMap<&str, usize>) -> Vec<bool> {
    let mut waits: Vec<usize> = jobs.iter().map(|job| job.needs.len()).collect();
    let mut needed_by: Vec<Vec<usize>> = vec![Vec::new(); jobs.len()];
    for (at, job) in jobs.iter().enumerate() {
        for need in job.needs.iter().filter_map(|need| places.get(need.value.as_str())) {
            needed_by[*need].push(at);
        }
    }
    let mut done = vec![false; jobs.len()];
    let mut free: Vec<usize> = (0..jobs.len()).filter(|at| waits[*at] == 0).collect();
    while let Some(at) = free.pop() {
        done[at] = true;
        for next in &needed_by[at] {
            waits[*next] -= 1;
            if waits[*next] == 0 {
                free.push(*next);
            }
        }
    }
    done
}

fn report_unknown_needs(jobs: &[Job], places: &HashMap<&str, usize>, diags: &mut Diagnostics) {
    for job in jobs {
        for need in job.needs.iter().filter(|need| !places.contains_key(need.value.as_str())) {
            diags.invalid(need.at, unknown_need(job, &need.value, jobs));
        }
    }
}

/// Builds the error message for an unknown job in `needs`.
pub(crate) fn unknown_need(job: &Job, need: &str, jobs: &[Job]) -> String {
    let known: Vec<_> = jobs.iter().take(MAX_SHOWN).map(|job| excerpt(&job.id.value)).collect();
    let name = excerpt(&job.id.value);
    let need = excerpt(need);
    let known = known.join(", ");
    format!("Job '{name}' depends on unknown job '{need}'. Jobs of this workflow: {known}")
}
