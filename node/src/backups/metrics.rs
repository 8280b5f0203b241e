//! Counts the tries to store a backup.

use domain::BackupFailure;
use metrics::{counter, describe_counter};

const BACKUPS: &str = "troupe_backups_total";

pub(crate) fn describe() {
    describe_counter!(BACKUPS, "Tries to store a scheduled backup, by place and outcome.");
}

pub(crate) fn zero_counters() {
    for place in ["disk", "bucket"] {
        for outcome in ["stored", "failed", "damaged"] {
            counter!(BACKUPS, "place" => place, "outcome" => outcome).increment(0);
        }
    }
}

pub(super) fn count(place: &'static str, failure: Option<&BackupFailure>) {
    let outcome = match failure {
        None => "stored",
        Some(BackupFailure::Storage(_)) => "failed",
        Some(BackupFailure::Verification(_)) => "damaged",
    };
    counter!(BACKUPS, "place" => place, "outcome" => outcome).increment(1);
}
