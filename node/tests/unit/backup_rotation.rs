//! Which backups are deleted, by their number and size.

use domain::{BackupFile, ClusterId, Timestamp};
use node::internals::backup_names as names;
use node::internals::backup_rotation::{surplus, to_free};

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
