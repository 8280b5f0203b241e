//! Declares the operations for backups.

use crate::declaration::parameters::flag;
use crate::declaration::{Media, Raw, operation};
use crate::dto::BackupFolderView;
use crate::page::Page;

operation! {
    /// List the scheduled backups
    ///
    /// Shows what each peer and the leader have last reported of their disks and of the bucket.
    ListBackups: GET "/v1/cluster/backups",
    access: Admin,
    tag: "cluster",
    answer: Page<BackupFolderView> { 200 => "Each place that has backups or a failure; `next` is null." },
}

operation! {
    /// Back up the cluster for `troupe cluster restore`
    ///
    /// The backup has the cluster state at one log entry, including every change that was acknowledged before
    /// the request. It contains sealed secrets and hashes of tokens. It ends with a checksum: an incomplete
    /// backup cannot be restored.
    TakeBackup: GET "/v1/cluster/backup",
    access: Admin,
    tag: "cluster",
    query: { blobs: bool = flag("True to include the logs, artifacts and caches of all nodes.") },
    answer: Raw as [Media::Bytes] { 200 => "The backup as a stream." },
    errors: [Unavailable],
}
