//! Damaged log files must be detected and reported, and the remaining data must not be used.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crash::SIZES;
use crash::op::{entry, log_id};
use crash::seen::Result;
use openraft::alias::VoteOf;
use openraft::storage::{RaftLogReader, RaftLogStorage, RaftLogStorageExt};
use raft_store::disk::LocalDisk;
use raft_store::{LogDoubt, LogStore, TypeConfig};

/// The contents of a log, for comparison.
#[derive(Debug, PartialEq)]
struct Standing {
    vote: Option<VoteOf<TypeConfig>>,
    entries: Vec<openraft::alias::EntryOf<TypeConfig>>,
}

fn open(dir: &Path) -> std::io::Result<LogStore> {
    LogStore::open(Arc::new(LocalDisk), dir, SIZES)
}

async fn standing(dir: &Path) -> std::io::Result<Standing> {
    let mut log = open(dir)?;
    let standing = Standing { vote: log.read_vote().await?, entries: log.try_get_log_entries(0..).await? };
    close(log).await;
    Ok(standing)
}

/// Closes the log and waits until nothing uses the directory any more.
async fn close(log: LogStore) {
    let mut open = log.watch_open();
    drop(log);
    while open.changed().await.is_ok() {}
}

/// Creates a log of several files in which everything is acknowledged.
async fn log_of_several_files(dir: &Path) -> Result<Standing> {
    let mut log = open(dir)?;
    for batch in 0..30 {
        let first = 1 + batch * 10;
        log.blocking_append((first..first + 10).map(|index| entry(1, index, 3))).await?;
        log.save_vote(&VoteOf::<TypeConfig>::new(batch + 1, 2)).await?;
    }
    log.truncate_after(Some(log_id((1, 290)))).await?;
    log.purge(log_id((1, 3))).await?;
    close(log).await;
    let before = standing(dir).await?;
    assert_eq!(before.entries.len(), 287);
    Ok(before)
}

fn files(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut files: Vec<_> =
        fs::read_dir(dir)?.map(|entry| entry.map(|e| e.path())).collect::<std::io::Result<_>>()?;
    files.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
    files.sort();
    Ok(files)
}

/// Returns the length of the used part: everything up to the last byte that is not zero.
fn used(bytes: &[u8]) -> usize {
    bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
}

fn copy(from: &Path, to: &Path) -> Result {
    fs::create_dir_all(to)?;
    for file in files(from)? {
        fs::copy(&file, to.join(file.file_name().ok_or("no name")?))?;
    }
    Ok(())
}

#[tokio::test]
async fn flipped_bit_in_the_log_is_refused_with_instructions() -> Result {
    let dir = tempfile::tempdir()?;
    let good = dir.path().join("good");
    let before = log_of_several_files(&good).await?;
    let files = files(&good)?;
    assert!(files.len() > 3, "{files:?}");
    let bad = dir.path().join("bad");
    let mut refused = 0;
    let mut harmless = 0;
    for (number, file) in files.iter().enumerate() {
        let bytes = fs::read(file)?;
        let used = used(&bytes);
        // Test some bytes of each file, but every byte of the last one, where damage could be mistaken for a
        // torn write. Also test some bytes after the used part.
        let step = if number + 1 == files.len() { 1 } else { 211 };
        for at in (0..used).step_by(step).chain((used..bytes.len()).step_by(4001)) {
            copy(&good, &bad)?;
            let mut flipped = bytes.clone();
            flipped[at] ^= 1 << (at % 8);
            fs::write(bad.join(file.file_name().ok_or("no name")?), flipped)?;
            match standing(&bad).await {
                Err(error) => {
                    let error = error.to_string();
                    assert!(error.contains("damaged") && error.contains("troupe cluster reseed"), "{error}");
                    refused += 1;
                }
                // The byte is in the unused part, so nothing is lost.
                Ok(after) if at >= used => {
                    assert_eq!(after, before, "byte {at} of {}", file.display());
                    harmless += 1;
                }
                Ok(_) => {
                    return Err(
                        format!("the flipped byte {at} of {} was not detected", file.display()).into()
                    );
                }
            }
            fs::remove_dir_all(&bad)?;
        }
    }
    println!("{refused} flips refused, {harmless} harmless");
    assert!(refused > 100 && harmless > 0);
    Ok(())
}

#[tokio::test]
async fn missing_or_truncated_file_before_the_last_is_refused() -> Result {
    let dir = tempfile::tempdir()?;
    let good = dir.path().join("good");
    log_of_several_files(&good).await?;
    let files = files(&good)?;
    let bad = dir.path().join("bad");
    for file in &files[..files.len() - 1] {
        let name = file.file_name().ok_or("no name")?;
        copy(&good, &bad)?;
        fs::remove_file(bad.join(name))?;
        let error = standing(&bad).await.err().ok_or("a missing file was not detected")?;
        assert!(error.to_string().contains("damaged"), "{error}");
        copy(&good, &bad)?;
        let half = used(&fs::read(file)?) as u64 / 2;
        fs::OpenOptions::new().write(true).open(bad.join(name))?.set_len(half)?;
        let error = standing(&bad).await.err().ok_or("a truncated file was not detected")?;
        assert!(error.to_string().contains("damaged"), "{error}");
        fs::remove_dir_all(&bad)?;
    }
    Ok(())
}

#[tokio::test]
async fn log_of_an_earlier_format_is_refused_by_name() -> Result {
    let dir = tempfile::tempdir()?;
    fs::write(dir.path().join("r-00_000.wal"), b"of another build")?;
    let error = open(dir.path()).expect_err("another format");
    assert!(
        error.to_string().contains("r-00_000.wal") && error.to_string().contains("empty data directory"),
        "{error}"
    );
    Ok(())
}

async fn doubt(dir: &Path) -> Result<Option<LogDoubt>> {
    let log = open(dir)?;
    let doubt = log.doubt();
    close(log).await;
    Ok(doubt)
}

#[tokio::test]
async fn every_loss_of_an_acknowledged_end_is_noticed() -> Result {
    let dir = tempfile::tempdir()?;
    let good = dir.path().join("good");
    let bad = dir.path().join("bad");
    log_of_several_files(&good).await?;
    let mut log = open(&good)?;
    log.blocking_append([entry(2, 291, 0)]).await?;
    log.save_vote(&VoteOf::<TypeConfig>::new(99, 2)).await?;
    close(log).await;
    assert_eq!(doubt(&good).await?, None);
    let last = files(&good)?.pop().ok_or("no file")?;
    let used = used(&fs::read(&last)?) as u64;
    let last = bad.join(last.file_name().ok_or("no name")?);
    // The short cuts take only the vote, and one of them ends between two frames. None deletes the file.
    for length in (used.saturating_sub(50)..used).chain([used / 2, 0]).map(Some).chain([None]) {
        copy(&good, &bad)?;
        fs::copy(good.join("mark"), bad.join("mark"))?;
        match length {
            Some(length) => fs::OpenOptions::new().write(true).open(&last)?.set_len(length)?,
            None => fs::remove_file(&last)?,
        }
        let shortened = Some(LogDoubt::Shortened { had: Some(log_id((2, 291))) });
        assert_eq!([doubt(&bad).await?, doubt(&bad).await?], [shortened; 2], "{length:?} of {used}");
        fs::remove_dir_all(&bad)?;
    }
    Ok(())
}

#[tokio::test]
async fn older_copy_over_the_same_files_and_a_damaged_mark_are_noticed() -> Result {
    let dir = tempfile::tempdir()?;
    let log = dir.path().join("log");
    let moved = dir.path().join("moved");
    log_of_several_files(&log).await?;
    let older = fs::read(log.join("mark"))?;
    fs::rename(&log, &moved)?;
    assert_eq!(doubt(&moved).await?, None);
    fs::write(moved.join("mark"), older)?;
    assert_eq!(doubt(&moved).await?, Some(LogDoubt::Copied));
    fs::write(moved.join("mark"), "something else")?;
    assert_eq!(doubt(&moved).await?, Some(LogDoubt::BadMark));
    Ok(())
}
