//! Health checks of disks that are too small for the history, and of what a restore has left to do. Does no I/O.

use common::text::count;

use super::assessment::Severity::{Notice, Warning};
use super::assessment::{Facts, Finding};

pub(super) fn history(Facts { state, .. }: &Facts) -> Vec<Finding> {
    const MORE_ROOM: &str = "free or enlarge the disk of its data directory, add a peer, set storage.bucket, or keep logs and artifacts for less time";
    let mut findings = Vec::new();
    for (id, pressure) in state.disk_pressure.iter() {
        let Some(name) = state.member_name(*id).map(|name| name.as_str()) else { continue };
        let too_small = format!("the disk of {name} is too small for its logs and artifacts");
        let problem = match *pressure.days_left {
            Some(days) => {
                let days = count(usize::from(days) + 1, "day");
                format!("at its present rate, the disk of {name} is full within {days}")
            }
            None if pressure.since.is_some() => too_small,
            None => continue,
        };
        findings.push(Finding::new(Warning, problem, MORE_ROOM).with_nodes(&[name]));
    }
    findings
}

pub(super) fn restore(Facts { state, .. }: &Facts) -> Vec<Finding> {
    if state.is_drill() {
        let problem = "this cluster is a drill: it starts no job, calls no forge, and only reads buckets";
        return vec![Finding::new(
            Notice,
            problem,
            "for a working cluster, stop it, and restore with --replace instead of --drill",
        )];
    }
    let jobs = state.possible_repeats.iter().flat_map(|(run, _)| state.jobs_of(*run)).map(|(id, _)| id);
    let mut waiting = jobs.filter(|id| state.reviews.get(id).is_some_and(domain::Review::is_open));
    let Some(first) = waiting.next() else { return Vec::new() };
    let jobs = count(1 + waiting.count(), "job");
    let problem = format!("{jobs} may have run before the restore, and cannot start without approval");
    let advice = format!(
        "check what is deployed, then use `troupe job approve` or `troupe job reject`; the first is {first}"
    );
    vec![Finding::new(Warning, problem, advice)]
}
