//! Scheduled backups (docs/adr/0057). Each peer writes its own to its disk, and the leader copies its to the bucket.

pub(crate) mod bucket;
pub(crate) mod folder;
pub(crate) mod keeper;
mod metrics;
pub(crate) mod names;
mod records;
pub(crate) mod rotation;
pub(crate) mod schedule;
mod uploader;

pub(crate) use bucket::BackupBucket;
pub(crate) use folder::list as list_folder;
pub(crate) use keeper::Keeper;
pub(crate) use metrics::{describe as describe_metrics, zero_counters};
pub(crate) use names::is_backup_name;
