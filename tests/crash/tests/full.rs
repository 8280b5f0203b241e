//! The log on a disk without a free byte or inode.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crash::SIZES;
use crash::op::entry;
use crash::seen::Result;
use openraft::alias::VoteOf;
use openraft::storage::{RaftLogReader, RaftLogStorage, RaftLogStorageExt};
use raft_store::disk::{Disk, DiskFile, Job, LocalDisk};
use raft_store::{LogStore, TypeConfig};
use tokio_util::sync::CancellationToken;

/// While it is full, no file can be created or grow, and removing one gives nothing back.
#[derive(Debug, Clone, Default)]
struct FillableDisk(Arc<AtomicBool>);

#[derive(Debug)]
struct File(FillableDisk, Arc<dyn DiskFile>);

impl FillableDisk {
    fn set_full(&self, is_full: bool) {
        self.0.store(is_full, Ordering::SeqCst);
    }

    fn check(&self) -> io::Result<()> {
        if self.0.load(Ordering::SeqCst) { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    fn open_log(&self, dir: &Path) -> io::Result<LogStore> {
        LogStore::open(Arc::new(self.clone()), dir, SIZES)
    }
}

impl Disk for FillableDisk {
    fn make_dir(&self, dir: &Path) -> io::Result<()> {
        LocalDisk.make_dir(dir)
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>> {
        LocalDisk.list(dir)
    }
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(File(self.clone(), LocalDisk.open(path)?)))
    }
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.check()?;
        Ok(Arc::new(File(self.clone(), LocalDisk.create(path)?)))
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        LocalDisk.rename(from, to)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        LocalDisk.remove(path)
    }
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        LocalDisk.sync_dir(dir)
    }
    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        self.check().map_or(Ok(0), |()| LocalDisk.free_bytes(dir))
    }
    fn spawn_blocking(&self, job: Job) {
        LocalDisk.spawn_blocking(job);
    }
}

impl File {
    fn check_length(&self, bytes: u64) -> io::Result<()> {
        if bytes > self.1.size()? { self.0.check() } else { Ok(()) }
    }
}

impl DiskFile for File {
    fn size(&self) -> io::Result<u64> {
        self.1.size()
    }
    fn read_exact_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        self.1.read_exact_at(bytes, offset)
    }
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.check_length(offset + bytes.len() as u64)?;
        self.1.write_all_at(bytes, offset)
    }
    fn set_len(&self, bytes: u64) -> io::Result<()> {
        self.1.set_len(bytes)
    }
    fn reserve(&self, bytes: Range<u64>) -> io::Result<()> {
        self.check_length(bytes.end)?;
        self.1.reserve(bytes)
    }
    fn sync(&self) -> io::Result<()> {
        self.1.sync()
    }
}

async fn close(log: LogStore) {
    let mut open = log.watch_open();
    drop(log);
    while open.changed().await.is_ok() {}
}

#[tokio::test]
async fn entries_use_the_reserve_then_wait_and_votes_still_fit() -> Result {
    let dir = tempfile::tempdir()?;
    let disk = FillableDisk::default();
    close(disk.open_log(dir.path())?).await;
    disk.set_full(true);
    let mut log = disk.open_log(dir.path())?;
    assert!(log.has_reserve(), "the reserve must survive a restart");
    let mut next = 0;
    while log.blocking_append([entry(1, next, 0)]).await.is_ok() {
        next += 1;
    }
    assert!(next > 0);
    for term in 2..12 {
        log.save_vote(&VoteOf::<TypeConfig>::new(term, 1)).await?;
        close(log).await;
        log = disk.open_log(dir.path())?;
        assert_eq!(log.read_vote().await?, Some(VoteOf::<TypeConfig>::new(term, 1)));
    }

    let mut log = log.waiting_for_space(CancellationToken::new());
    let free_space = async {
        disk.set_full(false);
        Ok(())
    };
    // The append is polled first, and so meets the full disk.
    tokio::try_join!(biased; log.blocking_append([entry(1, next, 0)]), free_space)?;
    close(log).await;
    let all = Vec::from_iter((0..=next).map(|index| entry(1, index, 0)));
    assert_eq!(disk.open_log(dir.path())?.try_get_log_entries(0..).await?, all);
    Ok(())
}

#[tokio::test]
async fn spare_with_old_records_is_not_used() -> Result {
    let dir = tempfile::tempdir()?;
    let disk = FillableDisk::default();
    close(disk.open_log(dir.path())?).await;
    let spare = dir.path().join("spare");
    LocalDisk.open(&spare)?.write_all_at(b"a record", SIZES.segment - 8)?;
    close(disk.open_log(dir.path())?).await;
    assert_eq!(std::fs::read(spare)?, vec![0; SIZES.segment as usize]);
    Ok(())
}
