//! Decides whether a blob may go. Every sweep of a disk or of the bucket asks here (docs/adr/0076).

use domain::limits::DAY_MILLIS;
use domain::planted_bugs::{Rule, is_lifted};
use domain::{Capability, Digest, LogIndex, ReplacedBlob, Timestamp};

use crate::ClusterState;

/// The cluster cannot see whether somebody still has a fetched backup, or one of an earlier cluster.
const UNLISTED_BACKUP_MILLIS: u64 = 30 * DAY_MILLIS;
/// A backup is on record only after it was written and verified.
const UNREPORTED_BACKUP_MILLIS: u64 = DAY_MILLIS / 24;

impl ClusterState {
    /// Returns whether neither this state nor a kept backup needs the blob.
    #[must_use]
    pub fn may_delete_blob(&self, digest: &Digest, now: Timestamp) -> bool {
        !self.copies.contains(digest)
            && !self.replaced_blobs.get(digest).is_some_and(|blob| self.is_in_kept_backup(blob, now))
    }

    /// Like [`Self::may_delete_blob`], for an object that the cluster before a restore may have written.
    #[must_use]
    pub fn may_delete_object(&self, digest: &Digest, written_at: Timestamp, now: Timestamp) -> bool {
        let is_unknown = self.restore.get(&()).is_some_and(|restore| {
            !restore.has_listed_bucket
                && written_at <= restore.at
                && !self.has_passed(restore.at.plus_millis(UNLISTED_BACKUP_MILLIS), now)
        });
        !is_unknown && self.may_delete_blob(digest, now)
    }

    /// Counts the backups of a folder as kept for a while, because nobody reports on it any more.
    pub fn unlist_backups(&mut self, folder: &domain::BackupFolder) {
        for file in folder.files.iter().filter(|file| !file.is_damaged) {
            self.unlisted_backups.insert(file.index, self.now);
        }
    }

    /// Records where a blob's use begins. If it is replaced in turn, earlier backups then do not keep it.
    pub fn note_replacement(&mut self, digest: Digest, entry: LogIndex) {
        if !self.replaced_blobs.contains(&digest) {
            self.keep_for_backups([digest], entry..entry);
        }
    }

    fn is_in_kept_backup(&self, blob: &ReplacedBlob, now: Timestamp) -> bool {
        let is_younger = |at: Timestamp, millis| !self.has_passed(at.plus_millis(millis), now);
        let takes_backups = !self.backups.is_empty() || !self.unlisted_backups.is_empty();
        let entries = blob.used_from..blob.replaced_by;
        let mut listed = self.backups.iter().flat_map(|(_, folder)| &folder.files);
        takes_backups && is_younger(blob.at, UNREPORTED_BACKUP_MILLIS)
            || listed.any(|file| !file.is_damaged && entries.contains(&file.index))
            || self.unlisted_backups.range(entries).any(|(_, at)| is_younger(*at, UNLISTED_BACKUP_MILLIS))
    }

    /// Keeps blobs for the backups that were taken during `entries`. What expires or is deleted does not come here.
    pub fn keep_for_backups(
        &mut self,
        digests: impl IntoIterator<Item = Digest>,
        entries: std::ops::Range<LogIndex>,
    ) {
        if !self.release.has(Capability::BackupsKeepBlobs) && self.restore.is_empty()
            || is_lifted(Rule::KeptBackups)
        {
            return;
        }
        for digest in digests {
            let used_from = match self.replaced_blobs.get(&digest) {
                Some(noted) if noted.used_from == noted.replaced_by => noted.used_from,
                Some(known) => known.used_from.min(entries.start),
                None => entries.start,
            };
            let blob = ReplacedBlob { used_from, replaced_by: entries.end, at: self.now };
            self.replaced_blobs.insert(digest, blob);
        }
    }

    /// Removes the records that keep nothing any more. Cost: O(replaced blobs).
    pub fn forget_unneeded_blobs(&mut self) {
        for (index, at) in self.unlisted_backups.clone().iter() {
            if self.has_passed(at.plus_millis(UNLISTED_BACKUP_MILLIS), self.now) {
                self.unlisted_backups.remove(index);
            }
        }
        for (digest, blob) in self.replaced_blobs.clone().iter() {
            // Another peer may be about to report the backup that names it.
            let is_settled = self.has_passed(blob.at.plus_millis(UNREPORTED_BACKUP_MILLIS), self.now);
            if is_settled && !self.is_in_kept_backup(blob, self.now) {
                self.replaced_blobs.remove(digest);
            }
        }
    }
}
