//! Decides which backups to delete, by their number and size. It knows no time, so no clock can delete one.
//!
//! All lists are sorted oldest first.

use domain::BackupFile;

/// Returns the oldest files beyond `keep` files or `max_bytes`. The newest intact one always stays.
pub fn surplus(files: &[BackupFile], keep: usize, max_bytes: u64) -> &[BackupFile] {
    let deletable = deletable(files);
    let fits = |start: &usize| files.len() - start <= keep && total_size(&files[*start..]) <= max_bytes;
    &deletable[..(0..deletable.len()).find(fits).unwrap_or(deletable.len())]
}

/// Returns the fewest old files that free `lacking` bytes. Returns none if even all of them would not: a job that
/// fills the disk for a while must not cost the backups.
pub fn to_free(files: &[BackupFile], lacking: u64) -> &[BackupFile] {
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
