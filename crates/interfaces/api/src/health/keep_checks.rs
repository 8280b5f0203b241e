//! Health checks of disks that are too small for the history, and of what a restore has left to do. Does no I/O.

use common::text::{count, relative};
use domain::limits::DAY_MILLIS;

use super::assessment::Severity::{Notice, Warning};
use super::assessment::{Facts, Finding};

/// Long enough for somebody to notice after a weekend.
const SHORTENED_WARNING_MILLIS: u64 = 7 * DAY_MILLIS;

pub(super) fn history(Facts { state, now, .. }: &Facts) -> Vec<Finding> {
    const MORE_ROOM: &str =
        "free or enlarge the disk of its data directory, add a peer, or set storage.bucket";
    let mut findings = Vec::new();
    for (id, pressure) in state.disk_pressure.iter() {
        let Some(name) = state.member_name(*id).map(|name| name.as_str()) else { continue };
        if let Some(deadline) = pressure.deadline() {
            let effect = match state.has_default_retention() {
                true if deadline > *now => format!("; old ones may go early {}", relative(deadline.0, now.0)),
                true => "; old ones may go early at any time".to_owned(),
                false => String::new(),
            };
            let problem = format!("the disk of {name} is too small for its logs and artifacts{effect}");
            findings.push(Finding::new(Warning, problem, MORE_ROOM).with_nodes(&[name]));
        }
        if let Some(at) = pressure.shortened_at.filter(|at| now.millis_since(*at) < SHORTENED_WARNING_MILLIS)
        {
            let when = relative(at.0, now.0);
            let problem = format!("old logs, artifacts or runs went early {when}, to make room on {name}");
            let advice = format!("`troupe audit --action storage.shorten_history` lists them; {MORE_ROOM}");
            findings.push(Finding::new(Warning, problem, advice).with_nodes(&[name]));
        }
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
