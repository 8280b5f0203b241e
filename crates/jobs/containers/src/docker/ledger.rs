//! Records which images and volumes this node created, and when they were last used. Pulled images cannot be
//! labelled, so only this ledger distinguishes them from other people's images.
//!
//! The file has one line per item: `image ID USED BYTES NAME... from=BASE...` or `volume NAME USED BYTES`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use parking_lot::{Mutex, MutexGuard};

use super::line_file;
use crate::eviction::{Item, Kind};

#[derive(Debug)]
pub(super) struct Ledger {
    file: Option<PathBuf>,
    entries: Mutex<BTreeMap<(Kind, String), Entry>>,
    /// The lines last written to the file. The lock is held during a write.
    saved: Mutex<Vec<String>>,
}

#[derive(Debug, Default)]
struct Entry {
    used: u64,
    bytes: u64,
    /// The tags and digests that this node gave the image. Any other name means that someone else uses the
    /// image too.
    names: BTreeSet<String>,
    /// The ids of a built image's base images, which must not be removed together with it.
    bases: BTreeSet<String>,
}

/// Prefix of a base image's id in the file. Image names cannot contain an equals sign.
const BASE: &str = "from=";

/// Returns the time in microseconds since 1970. Uses the wall clock, because the order of uses must survive a
/// restart.
pub(super) fn now() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| u64::try_from(time.as_micros()).unwrap_or(u64::MAX))
}

impl Ledger {
    /// Loads the ledger from `file`. Without a file, the ledger is kept only in memory.
    pub(super) fn open(file: Option<PathBuf>) -> Self {
        let saved = line_file::read(file.as_deref()).unwrap_or_else(|error| {
            tracing::warn!(%error, ?file, "cannot read which images this node pulled; they will not be removed");
            Vec::new()
        });
        let entries: BTreeMap<_, _> = saved.iter().filter_map(|line| parse(line)).collect();
        if entries.len() < saved.len() {
            tracing::warn!(?file, "cannot read some lines of the file; their images will not be removed");
        }
        Self { file, entries: Mutex::new(entries), saved: Mutex::new(saved) }
    }

    fn entries(&self) -> MutexGuard<'_, BTreeMap<(Kind, String), Entry>> {
        self.entries.lock()
    }

    /// Adds an image or volume that this node created, or adds names to a known item. A new item counts as
    /// just used.
    pub(super) fn add(&self, kind: Kind, id: &str, names: impl IntoIterator<Item = String>) {
        let mut entries = self.entries();
        let entry =
            entries.entry((kind, id.to_owned())).or_insert_with(|| Entry { used: now(), ..Entry::default() });
        entry.names.extend(names);
    }

    /// Records a built image's base images. Does nothing if this node did not create the image.
    pub(super) fn add_bases(&self, id: &str, bases: &BTreeSet<String>) {
        self.entries()
            .entry((Kind::Image, id.to_owned()))
            .and_modify(|entry| entry.bases.extend(bases.clone()));
    }

    pub(super) fn bases(&self, id: &str) -> BTreeSet<String> {
        self.entries().get(&(Kind::Image, id.to_owned())).map(|entry| entry.bases.clone()).unwrap_or_default()
    }

    /// Marks an item as just used. Does nothing if this node did not create the item.
    pub(super) fn touch(&self, kind: Kind, id: &str) {
        self.entries().entry((kind, id.to_owned())).and_modify(|entry| entry.used = now());
    }

    pub(super) fn set_size(&self, kind: Kind, id: &str, bytes: u64) {
        self.entries().entry((kind, id.to_owned())).and_modify(|entry| entry.bytes = bytes);
    }

    /// Removes an item from the ledger, unless it was used after `item` was read.
    pub(super) fn forget(&self, item: &Item) {
        let mut entries = self.entries();
        let key = (item.kind, item.id.clone());
        if entries.get(&key).is_some_and(|entry| entry.used == item.used) {
            entries.remove(&key);
        }
    }

    pub(super) fn remove(&self, kind: Kind, id: &str) {
        self.entries().remove(&(kind, id.to_owned()));
    }

    /// Returns when an item was last used, or `None` if this node did not create it.
    pub(super) fn last_use(&self, kind: Kind, id: &str) -> Option<u64> {
        self.entries().get(&(kind, id.to_owned())).map(|entry| entry.used)
    }

    /// Whether this node gave the image this tag or digest.
    pub(super) fn has_name(&self, id: &str, name: &str) -> bool {
        self.entries().get(&(Kind::Image, id.to_owned())).is_some_and(|entry| entry.names.contains(name))
    }

    pub(super) fn items(&self) -> Vec<Item> {
        let item = |((kind, id), entry): (&(Kind, String), &Entry)| Item {
            kind: *kind,
            id: id.clone(),
            bytes: entry.bytes,
            used: entry.used,
        };
        self.entries().iter().map(item).collect()
    }

    /// Like [`Self::try_save`], for a job that goes on anyway. Each eviction pass tries again, and reports a failure.
    pub(super) async fn save(self: &Arc<Self>) {
        if let Err(error) = self.try_save().await {
            tracing::warn!(%error, file = ?self.file, "cannot save which images and volumes this node brought");
        }
    }

    /// Writes the file if anything has changed.
    pub(super) async fn try_save(self: &Arc<Self>) -> std::io::Result<()> {
        let ledger = Arc::clone(self);
        tokio::task::spawn_blocking(move || ledger.write()).await.map_err(std::io::Error::other)?
    }

    fn write(&self) -> std::io::Result<()> {
        let Some(file) = &self.file else { return Ok(()) };
        let mut saved = self.saved.lock();
        let line = |((kind, id), Entry { used, bytes, names, bases }): (&(Kind, String), &Entry)| {
            let words = names.iter().cloned().chain(bases.iter().map(|base| format!("{BASE}{base}")));
            words.fold(format!("{} {id} {used} {bytes}", kind.as_str()), |line, word| line + " " + &word)
        };
        let current: Vec<String> = self.entries().iter().map(line).collect();
        if current != *saved {
            line_file::write(file, &current)?;
            *saved = current;
        }
        Ok(())
    }
}

fn parse(line: &str) -> Option<((Kind, String), Entry)> {
    let mut words = line.split(' ');
    let kind = words.next()?;
    let id = words.next()?;
    let kind = Kind::ALL.into_iter().find(|known| known.as_str() == kind)?;
    let used = words.next()?.parse().ok()?;
    let bytes = words.next()?.parse().ok()?;
    let mut entry = Entry { used, bytes, ..Entry::default() };
    for word in words {
        match word.strip_prefix(BASE) {
            Some(base) => entry.bases.insert(base.to_owned()),
            None => entry.names.insert(word.to_owned()),
        };
    }
    Some(((kind, id.to_owned()), entry))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_lines_are_read_and_written_unchanged_and_damaged_ones_are_dropped() -> std::io::Result<()> {
        let dir = tempfile::tempdir()?;
        let file = dir.path().join("brought");
        let stored = "image sha256:a 5 70 a:1 b:2 from=sha256:z\nvolume troupe-data 6 80\n";
        std::fs::write(&file, format!("image sha256:b soon\n{stored}"))?;
        let ledger = Ledger::open(Some(file.clone()));
        assert!(ledger.has_name("sha256:a", "b:2") && !ledger.has_name("sha256:a", "c:3"));
        assert_eq!(ledger.bases("sha256:a"), ["sha256:z".to_owned()].into());
        assert_eq!(ledger.last_use(Kind::Volume, "troupe-data"), Some(6));
        ledger.touch(Kind::Image, "sha256:foreign");
        ledger.write()?;
        assert_eq!(std::fs::read_to_string(&file)?, stored);
        Ok(())
    }

    #[test]
    fn item_that_was_used_meanwhile_is_not_forgotten() {
        let ledger = Ledger::open(None);
        ledger.entries().extend(["volume a 1 0", "volume b 1 0"].into_iter().filter_map(parse));
        let before = ledger.items();
        ledger.touch(Kind::Volume, "b");
        before.iter().for_each(|item| ledger.forget(item));
        assert_eq!(ledger.items().iter().map(|item| item.id.as_str()).collect::<Vec<_>>(), ["b"]);
    }
}
