//! Health checks of backups. Does no I/O.

use common::text::{count, relative};
use domain::settings::{BACKUP_INTERVAL_SECONDS, SettingType as _};
use domain::{BackupFailure, CopyLocation, Timestamp};

use super::assessment::Severity::{Notice, Warning};
use super::assessment::{Facts, Finding};

/// Without a schedule, a backup that somebody has fetched counts as recent for this long.
const MAX_AGE_MILLIS: u64 = 7 * 24 * 3600 * 1000;
/// Allows for the time that a backup takes, and for small differences between clocks.
const SLACK_MILLIS: u64 = 10 * 60 * 1000;

/// Returns the time of the latest backup, scheduled or fetched.
pub(crate) fn last_backup_at(facts: &Facts) -> Option<Timestamp> {
    last_scheduled_at(facts).max(last_fetched_at(facts))
}

/// Leaves out times in the future. A wrong clock has written them, and they would hide a schedule that has stopped.
fn last_scheduled_at(facts: &Facts) -> Option<Timestamp> {
    let files = facts.state.backups.iter().flat_map(|(_, folder)| &folder.files);
    let usable = files.filter(|file| Some(file.cluster) == facts.state.cluster && !file.is_damaged);
    usable.map(|file| file.at).filter(|at| at.millis_since(facts.now) < SLACK_MILLIS).max()
}

fn last_fetched_at(facts: &Facts) -> Option<Timestamp> {
    facts.state.last_backup.get(&()).copied()
}

/// Returns the stored interval or the longest of any peer, or `None` if no peer has a schedule.
fn interval_millis(facts: &Facts) -> Option<u64> {
    let announced = facts.state.announced_settings.iter();
    let seconds =
        announced.filter_map(|(_, values)| u64::from_value(values.get(BACKUP_INTERVAL_SECONDS.name)?));
    facts
        .state
        .stored_setting(&BACKUP_INTERVAL_SECONDS)
        .or(seconds.max())
        .filter(|seconds| *seconds > 0)
        .map(|seconds| seconds.saturating_mul(1000))
}

pub(super) fn age(facts: &Facts) -> Vec<Finding> {
    let age = |at: Timestamp| facts.now.millis_since(at);
    let ago = |at: Timestamp| relative(at.0, facts.now.0);
    let is_recent = |at: Option<Timestamp>| at.is_some_and(|at| age(at) < MAX_AGE_MILLIS);
    let interval = interval_millis(facts);
    if let Some((interval, at)) = interval.zip(last_scheduled_at(facts))
        && age(at) > interval.saturating_mul(2).saturating_add(SLACK_MILLIS)
    {
        let problem = format!("the last scheduled backup was taken {}", ago(at));
        let advice = "see `troupe cluster backups`, and look for \"backup\" in the logs of the peers; a peer takes none \
                      without a leader, or in its first 5 minutes";
        return vec![Finding::new(Warning, problem, advice)];
    }
    let last = last_backup_at(facts);
    if !is_recent(last) {
        let problem = last.map_or_else(
            || "no backup is on record".to_owned(),
            |at| format!("the last backup was taken {}", ago(at)),
        );
        let advice = match interval {
            Some(_) => {
                "wait until a peer has run for 5 minutes, or take one with `troupe cluster backup FILE`"
            }
            None => "set backup.interval_seconds, or take one with `troupe cluster backup FILE`",
        };
        return vec![Finding::new(Notice, problem, advice)];
    }
    let is_elsewhere =
        facts.state.backups.contains(&CopyLocation::Bucket) || is_recent(last_fetched_at(facts));
    if facts.members.len() == 1 && !is_elsewhere {
        let advice =
            "set backup.bucket, add peers, or keep the file of `troupe cluster backup FILE` elsewhere";
        return vec![Finding::new(Notice, "all backups are on the disk of the only peer", advice)];
    }
    Vec::new()
}

pub(super) fn failures(facts: &Facts) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (place, folder) in facts.state.backups.iter() {
        let Some(BackupFailure::Storage(why)) = &folder.failure else { continue };
        let advice = match place {
            CopyLocation::Node(_) => {
                format!("check the disk of {}; the peer tries again by itself", folder.path)
            }
            CopyLocation::Bucket => {
                "check backup.bucket and backup.bucket_options; the leader tries again by itself".to_owned()
            }
        };
        findings.push(warning_at(facts, *place, |place| format!("backups fail {place}: {why}"), advice));
    }
    findings
}

pub(super) fn damage(facts: &Facts) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (place, folder) in facts.state.backups.iter() {
        if let Some(BackupFailure::Verification(why)) = &folder.failure {
            let problem = |place: &str| format!("a new backup {place} failed its verification: {why}");
            let advice = format!("check the memory of the peer, and the storage of {}", folder.path);
            findings.push(warning_at(facts, *place, problem, advice));
        }
        let damaged = folder.files.iter().filter(|file| file.is_damaged).count();
        if damaged > 0 {
            let problem =
                |place: &str| format!("found damage in {} {place}", count(damaged, "stored backup"));
            let advice = format!("check the disk, then delete {}/*.damaged", folder.path);
            findings.push(warning_at(facts, *place, problem, advice));
        }
    }
    findings
}

/// `problem` gets words such as "on node-1" or "in the bucket".
fn warning_at(
    facts: &Facts,
    place: CopyLocation,
    problem: impl Fn(&str) -> String,
    advice: String,
) -> Finding {
    let CopyLocation::Node(id) = place else {
        return Finding::new(Warning, problem("in the bucket"), advice);
    };
    let name = facts.state.member_name(id).map_or_else(|| id.to_string(), ToString::to_string);
    Finding::new(Warning, problem(&format!("on {name}")), advice).with_nodes(&[&name])
}
