//! Names scheduled backups `CLUSTER-INDEX-TIME.backup`, so that a list of names says all that rotation needs.

use chrono::{DateTime, NaiveDateTime};
use domain::{BackupFile, ClusterId, LogIndex, Timestamp};

const SUFFIX: &str = ".backup";
/// Added to the name of a backup that no longer matches its checksum.
pub(super) const DAMAGED_SUFFIX: &str = ".damaged";
const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";

pub fn format(cluster: ClusterId, index: LogIndex, at: Timestamp) -> String {
    let time = i64::try_from(at.0).ok().and_then(DateTime::from_timestamp_millis).unwrap_or_default();
    format!("{cluster}-{index:012}-{}{SUFFIX}", time.format(TIME_FORMAT))
}

/// Returns `None` for a name that the schedule has not given. Rotation never touches such a file.
pub fn parse(name: &str, size: u64) -> Option<BackupFile> {
    let intact_name = name.strip_suffix(DAMAGED_SUFFIX).unwrap_or(name);
    let (cluster, rest) = intact_name.strip_suffix(SUFFIX)?.split_once('-')?;
    let (index, time) = rest.split_once('-')?;
    let time = NaiveDateTime::parse_from_str(time, TIME_FORMAT).ok()?.and_utc();
    Some(BackupFile {
        name: name.to_owned(),
        cluster: cluster.parse().ok()?,
        index: index.parse().ok()?,
        at: Timestamp(time.timestamp_millis().try_into().ok()?),
        size,
        is_damaged: intact_name != name,
    })
}

pub(crate) fn is_backup_name(name: &str) -> bool {
    parse(name, 0).is_some()
}

/// Sorts oldest first, by the log index and not by any clock. The backups of other clusters come before those of
/// `own`.
pub fn sort(files: &mut [BackupFile], own: Option<ClusterId>) {
    files.sort_by_key(|file| (Some(file.cluster) == own, file.cluster, file.index, file.at));
}
