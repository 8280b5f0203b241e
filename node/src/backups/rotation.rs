//! Decides which backups to delete, by their number and size. It knows no time, so no clock can delete one.
//!
//! All lists are sorted oldest first.

use domain::BackupFile;

/// Returns the oldest files beyond `keep` files or `max_bytes`. The newest intact one always stays.
pub(super) fn surplus(files: &[BackupFile], keep: usize, max_bytes: u64) -> &[BackupFile] {
    let deletable = deletable(files);
    let fits = |start: &usize| files.len() - start <= keep && total_size(&files[*start..]) <= max_bytes;
    &deletable[..(0..deletable.len()).find(fits).unwrap_or(deletable.len())]
}

/// Returns the fewest old files that free `lacking` bytes. Returns none if even all of them would not: a job that
/// fills the disk for a while must not cost the backups.
pub(super) fn to_free(files: &[BackupFile], lacking: u64) -> &[BackupFile] {
    let deletable = deletable(files);
    let is_enough = |count: &usize| total_size(&deletable[..*count]) >= lacking;
    &deletable[..(0..=deletable.len()).find(is_enough).unwrap_or(0)]
}

fn deletable(files: &[BackupFile]) -> &[BackupFile] {
    &files[..files.iter().rposition(|file| !file.is_damaged).unwrap_or(files.len())]
}

fn total_size(files: &[BackupFile]) -> u64 {
    files.iter().map(|file| file.size).sum()
}

#[cfg(test)]
mod tests {
    use domain::{ClusterId, Timestamp};

    use super::super::names;
    use super::*;

    fn files(count: u64) -> Vec<BackupFile> {
        let file = |index| names::parse(&names::format(ClusterId(1), index, Timestamp(0)), 10).unwrap();
        (0..count).map(file).collect()
    }

    #[test]
    fn oldest_go_until_number_and_size_fit() {
        let files = files(5);
        for (keep, max_bytes, deleted) in [(5, 50, 0), (3, 50, 2), (5, 29, 3), (1, 50, 4), (5, 0, 4)] {
            assert_eq!(surplus(&files, keep, max_bytes), &files[..deleted], "{keep} {max_bytes}");
        }
        assert!(surplus(&[], 1, 0).is_empty());
    }

    #[test]
    fn newest_intact_backup_outlives_later_damaged_ones() {
        let mut files = files(4);
        files[2..].iter_mut().for_each(|file| file.is_damaged = true);
        assert_eq!(surplus(&files, 1, 0), &files[..1]);
        assert!(to_free(&files, 11).is_empty());
    }

    #[test]
    fn room_is_made_only_if_it_will_be_enough() {
        let files = files(4);
        for (lacking, deleted) in [(0, 0), (1, 1), (20, 2), (30, 3), (31, 0)] {
            assert_eq!(to_free(&files, lacking), &files[..deleted], "{lacking}");
        }
    }
}
