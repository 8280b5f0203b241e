//! The layer of a snapshot: the files that a set-up added to its container or changed there.

use std::collections::HashSet;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

use job_protocol::wire::REMOVED_PATHS_FILE;
use rustix::fs::OFlags;
use safe_fs::Folder;
use tar::{Builder, Entry, EntryType, Header};

use super::{CheckedEncoder, Rules};

/// Writes the `changed` files of a container's export, and the list of `removed` paths. Paths are relative to the
/// container's root.
/// Leaves out the `trees` that are folders of the container, which are given with their absolute paths.
pub fn pack_layer<W: Write>(
    to: W,
    export: impl Read,
    changed: &HashSet<PathBuf>,
    removed: &[PathBuf],
    trees: &[(PathBuf, Folder)],
    rules: Rules<'_>,
) -> io::Result<W> {
    let mut layer = Builder::new(CheckedEncoder::new(to, rules)?);
    let changed =
        HashSet::<&PathBuf>::from_iter(changed.iter().filter(|path| find_in(trees, path).is_none()));
    let mut export = tar::Archive::new(export);
    let mut missing = changed.len();
    let mut entries = export.entries()?;
    // Most of a large image is in `/usr`, which comes after the homes, `/opt` and `/tmp`.
    while missing > 0
        && let Some(entry) = entries.next()
    {
        let mut entry = entry?;
        let path: PathBuf =
            entry.path()?.components().filter(|part| matches!(part, Component::Normal(_))).collect();
        if changed.contains(&path) {
            copy_entry(&mut layer, path, &mut entry, trees)?;
            missing -= 1;
        }
    }
    let list = Vec::from_iter(
        removed.iter().flat_map(|path| path.as_os_str().as_bytes().iter().copied().chain([0])),
    );
    let mut header = Header::new_gnu();
    header.set_size(list.len() as u64);
    header.set_mode(0o644);
    layer.append_data(&mut header, REMOVED_PATHS_FILE, &list[..])?;
    layer.into_inner()?.encoder.finish()
}

/// Returns the tree that has a path of the export, and the path within that tree.
fn find_in<'a>(trees: &'a [(PathBuf, Folder)], path: &Path) -> Option<(&'a Folder, PathBuf)> {
    let path = Path::new("/").join(path);
    trees.iter().find_map(|(at, tree)| Some((tree, path.strip_prefix(at).ok()?.to_owned())))
}

fn copy_entry(
    layer: &mut Builder<impl Write>,
    path: PathBuf,
    entry: &mut Entry<'_, impl Read>,
    trees: &[(PathBuf, Folder)],
) -> io::Result<()> {
    let old = entry.header();
    let mut header = Header::new_gnu();
    let kind = old.entry_type();
    header.set_entry_type(kind);
    header.set_mode(old.mode()?);
    header.set_uid(old.uid()?);
    header.set_gid(old.gid()?);
    header.set_mtime(old.mtime()?);
    header.set_size(entry.size());
    // Extended attributes hold a program's capabilities.
    let mut attributes = Vec::new();
    for extension in entry.pax_extensions()?.into_iter().flatten() {
        let extension = extension?;
        let key = extension.key().ok().filter(|key| key.starts_with("SCHILY.xattr."));
        attributes.extend(key.map(|key| (key.to_owned(), extension.value_bytes().to_vec())));
    }
    layer.append_pax_extensions(attributes.iter().map(|(key, value)| (key.as_str(), &value[..])))?;
    let target = entry.link_name()?.map(|target| target.into_owned());
    // pnpm and uv link their stores into the workspace. The export has such a file's content only under its first name.
    if let Some((tree, first)) =
        target.as_ref().filter(|_| kind.is_hard_link()).and_then(|target| find_in(trees, target))
    {
        let file = File::from(safe_fs::open_beneath(
            tree.open()?.as_fd(),
            &first,
            OFlags::RDONLY | OFlags::NONBLOCK,
        )?);
        let size = file.metadata()?.len();
        header.set_entry_type(EntryType::Regular);
        header.set_size(size);
        return layer.append_data(&mut header, path, file.take(size));
    }
    match (kind, target) {
        (EntryType::Symlink | EntryType::Link, Some(target)) => layer.append_link(&mut header, path, target),
        _ => layer.append_data(&mut header, path, entry),
    }
}

/// Returns the layer as a tar archive for the container engine. It begins at `offset` in the blob.
pub fn open_layer(mut blob: File, offset: u64) -> io::Result<impl Read + Send> {
    blob.seek(SeekFrom::Start(offset))?;
    zstd::Decoder::new(blob)
}
