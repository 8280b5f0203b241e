//! Records which local images were pulled with credentials. A job without credentials may use such an image
//! only after pulling it from the registry itself.
//!
//! Images are recorded by id, because one image can have many names. The file has one id per line.

use std::collections::BTreeSet;
use std::path::PathBuf;

use parking_lot::Mutex;

use super::line_file;

/// Saved in place of ids that could not be read, so that they still count as private after a restart.
const ALL_IMAGES: &str = "*";

#[derive(Debug)]
pub(super) struct PrivateImages {
    file: Option<PathBuf>,
    ids: Mutex<Ids>,
}

#[derive(Debug, Default)]
struct Ids {
    private: BTreeSet<String>,
    /// Images that were pulled without credentials since this process started.
    public: BTreeSet<String>,
}

impl PrivateImages {
    /// Loads the ids from `file`. Without a file, they are kept only in memory.
    pub(super) fn open(file: Option<PathBuf>) -> Self {
        let saved = line_file::read(file.as_deref()).unwrap_or_else(|error| {
            tracing::warn!(%error, ?file, "cannot read which images were pulled with credentials; all are pulled again");
            vec![ALL_IMAGES.to_owned()]
        });
        Self { file, ids: Mutex::new(Ids { private: saved.into_iter().collect(), ..Ids::default() }) }
    }

    pub(super) fn has(&self, id: &str) -> bool {
        let ids = self.ids.lock();
        ids.private.contains(id) || ids.private.contains(ALL_IMAGES) && !ids.public.contains(id)
    }

    /// Records that an image was pulled with credentials.
    pub(super) fn add(&self, id: String) {
        self.change(|ids| !ids.public.contains(&id) && ids.private.insert(id));
    }

    /// Records that anybody can pull an image.
    pub(super) fn remove(&self, id: &str) {
        self.change(|ids| {
            ids.public.insert(id.to_owned());
            ids.private.remove(id)
        });
    }

    fn change(&self, change: impl FnOnce(&mut Ids) -> bool) {
        let mut ids = self.ids.lock();
        if !change(&mut ids) {
            return;
        }
        let Some(file) = &self.file else { return };
        if let Err(error) = line_file::write(file, &ids.private) {
            tracing::warn!(%error, ?file, "cannot save which images were pulled with credentials");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn private_images_are_remembered_after_a_restart() -> std::io::Result<()> {
        let dir = tempfile::tempdir()?;
        let file = Some(dir.path().join("private-images"));
        let images = PrivateImages::open(file.clone());
        images.add("sha256:a".to_owned());
        images.add("sha256:b".to_owned());
        images.remove("sha256:a");
        images.add("sha256:a".to_owned());
        let next = PrivateImages::open(file);
        assert!(next.has("sha256:b") && !next.has("sha256:a"));
        let unread = PrivateImages::open(Some(dir.path().to_owned()));
        unread.remove("sha256:a");
        assert!(unread.has("sha256:b") && !unread.has("sha256:a"));
        Ok(())
    }

    #[test]
    fn images_of_a_damaged_file_stay_private_after_it_is_replaced() -> std::io::Result<()> {
        let dir = tempfile::tempdir()?;
        let file = dir.path().join("private-images");
        std::fs::write(&file, b"sha256:a\n\xff")?;
        PrivateImages::open(Some(file.clone())).add("sha256:b".to_owned());
        assert!(PrivateImages::open(Some(file)).has("sha256:a"));
        Ok(())
    }
}
