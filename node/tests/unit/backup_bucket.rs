//! Uploading a scheduled backup to a bucket.

use domain::{BackupFailure, ClusterId, Timestamp};
use node::internals::backup_bucket::BackupBucket;
use node::internals::backup_names as names;
use replication::buckets::Bucket;

#[tokio::test(flavor = "multi_thread")]
async fn upload_that_fails_its_verification_is_deleted_and_rotates_nothing() {
    let bucket = BackupBucket { bucket: Bucket::in_memory(), url: String::new() };
    let [older, newer] = [1, 2].map(|index| names::format(ClusterId(1), index, Timestamp(0)));
    bucket.bucket.put(&older, "older".into()).await.unwrap();
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join(&newer), "rot").unwrap();
    let added = bucket.add(folder.path(), &names::parse(&newer, 3).unwrap(), 1).await;
    assert!(matches!(added, Err(BackupFailure::Verification(_))), "{added:?}");
    assert_eq!(bucket.list(None).await.unwrap(), [names::parse(&older, 5).unwrap()]);
}
