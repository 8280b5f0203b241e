//! Sums up paths as one page of a folder's entries. Pure.

use std::collections::BTreeMap;

const ENTRIES_PER_PAGE: usize = 500;

#[derive(Default)]
pub struct Folder {
    from: String,
    /// The name of a subfolder ends with a slash.
    pub entries: BTreeMap<String, FolderEntry>,
    /// The name at which the next page starts.
    pub next: Option<String>,
    /// Counts the files of all pages and subfolders.
    pub files: usize,
    /// The relative path of the `index.html` that is nearest to this folder.
    pub report: Option<String>,
    /// Counts the files of a zip that no URL can name, such as `../a`.
    pub unusable_names: usize,
}

#[derive(Default)]
pub struct FolderEntry {
    pub files: usize,
    pub bytes: u64,
}

impl Folder {
    pub(super) fn starting_at(from: &str) -> Self {
        Self { from: from.to_owned(), ..Self::default() }
    }

    /// `path` is relative to the folder. Paths may come in any order.
    pub(super) fn add(&mut self, path: &str, bytes: u64) {
        self.files += 1;
        let depth = |path: &str| path.matches('/').count();
        if path.rsplit('/').next() == Some("index.html")
            && self.report.as_deref().is_none_or(|known| depth(path) < depth(known))
        {
            self.report = Some(path.to_owned());
        }
        let name = path.split_inclusive('/').next().unwrap_or(path);
        if name < self.from.as_str() || self.next.as_deref().is_some_and(|next| name >= next) {
            return;
        }
        let entry = self.entries.entry(name.to_owned()).or_default();
        entry.files += 1;
        entry.bytes = entry.bytes.saturating_add(bytes);
        if self.entries.len() > ENTRIES_PER_PAGE {
            self.next = self.entries.pop_last().map(|(name, _)| name);
        }
    }
}
