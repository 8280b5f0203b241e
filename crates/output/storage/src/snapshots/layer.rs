//! The layer of a snapshot: the files that a set-up added to its container or changed there.

use std::collections::HashSet;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

use job_protocol::tar::{self, Entry};
use job_protocol::wire::REMOVED_PATHS_FILE;
use rustix::fs::OFlags;
use safe_fs::Folder;

use super::{CheckedEncoder, Rules};

/// Writes the `changed` files of a container's export, and the list of `removed` paths. Paths are relative to the
/// container's root.
/// Leaves out the `trees` that are folders of the container, which are given with their absolute paths.
pub fn pack_layer<W: Write>(
    to: W,
    mut export: impl Read,
    changed: &HashSet<PathBuf>,
    removed: &[PathBuf],
    trees: &[(PathBuf, Folder)],
    rules: Rules<'_>,
) -> io::Result<W> {
    let mut layer = CheckedEncoder::new(to, rules)?;
    let changed =
        HashSet::<&PathBuf>::from_iter(changed.iter().filter(|path| find_in(trees, path).is_none()));
    let mut missing = changed.len();
    // Most of a large image is in `/usr`, which comes after the homes, `/opt` and `/tmp`.
    while missing > 0
        && let Some(mut entry) = Entry::read(&mut export)?
    {
        entry.path = entry.path.components().filter(|part| matches!(part, Component::Normal(_))).collect();
        if changed.contains(&entry.path) {
            copy_entry(&mut layer, entry, &mut export, trees)?;
            missing -= 1;
        } else {
            entry.copy_content(&mut export, &mut io::sink())?;
        }
    }

    let list = Vec::from_iter(
        removed.iter().flat_map(|path| path.as_os_str().as_bytes().iter().copied().chain([0])),
    );
    let size = list.len() as u64;
    let entry =
        Entry { path: REMOVED_PATHS_FILE.into(), kind: tar::FILE, mode: 0o644, size, ..Entry::default() };
    entry.write(&list[..], &mut layer)?;
    layer.write_all(&tar::END)?;
    layer.encoder.finish()
}

/// Returns the tree that has a path of the export, and the path within that tree.
fn find_in<'a>(trees: &'a [(PathBuf, Folder)], path: &Path) -> Option<(&'a Folder, PathBuf)> {
    let path = Path::new("/").join(path);
    trees.iter().find_map(|(at, tree)| Some((tree, path.strip_prefix(at).ok()?.to_owned())))
}

/// Copies an entry with its extended attributes, which hold a program's capabilities. `export` is at its content.
fn copy_entry(
    layer: &mut impl Write,
    entry: Entry,
    export: &mut impl Read,
    trees: &[(PathBuf, Folder)],
) -> io::Result<()> {
    // pnpm and uv link their stores into the workspace. The export has such a file's content only under its first name.
    if entry.kind == tar::HARD_LINK
        && let Some((tree, first)) = find_in(trees, &entry.target)
    {
        let flags = OFlags::RDONLY | OFlags::NONBLOCK;
        let file = File::from(safe_fs::open_beneath(tree.open()?.as_fd(), &first, flags)?);
        let size = file.metadata()?.len();
        return Entry { kind: tar::FILE, size, target: PathBuf::new(), ..entry }.write(file, layer);
    }

    entry.write(&mut *export, layer)?;
    entry.skip_padding(export)
}

/// Returns the layer as a tar archive for the container engine. It begins at `offset` in the blob.
pub fn open_layer(mut blob: File, offset: u64) -> io::Result<impl Read + Send> {
    blob.seek(SeekFrom::Start(offset))?;
    zstd::Decoder::new(blob)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::caches::Limits;

    /// `cap_dac_override,cap_fowner=ep`, whose bits make a line feed.
    const CAPABILITIES: &[u8] = b"\x01\0\0\x02\n\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0";

    #[test]
    fn changed_file_keeps_an_attribute_with_a_line_feed() -> io::Result<()> {
        let tool = format!("opt/{}/tool", "long".repeat(40));
        let mut export = ::tar::Builder::new(Vec::new());
        for path in ["./bin/unchanged", &tool, "./tmp/next"] {
            let mut header = ::tar::Header::new_gnu();
            header.set_size(3);
            export.append_pax_extensions([("SCHILY.xattr.security.capability", CAPABILITIES)])?;
            export.append_data(&mut header, path, &b"abc"[..])?;
        }
        let changed = HashSet::from([tool.clone().into(), "tmp/next".into()]);
        let rules = Rules { limits: Limits { entries: 10, bytes: 1 << 20, ratio: 100 }, token: "" };

        let blob =
            pack_layer(Vec::new(), &export.into_inner()?[..], &changed, &["etc/gone".into()], &[], rules)?;

        let mut layer = zstd::Decoder::new(&blob[..])?;
        let attributes = vec![(b"security.capability".to_vec(), CAPABILITIES.to_vec())];
        for (path, content, attributes) in [
            (tool.as_str(), "abc", attributes.clone()),
            ("tmp/next", "abc", attributes),
            (REMOVED_PATHS_FILE, "etc/gone\0", Vec::new()),
        ] {
            let entry = Entry::read(&mut layer)?.ok_or(io::ErrorKind::UnexpectedEof)?;
            let mut found = Vec::new();
            entry.copy_content(&mut layer, &mut found)?;
            assert_eq!((entry.path, entry.attributes), (PathBuf::from(path), attributes));
            assert_eq!(found, content.as_bytes());
        }
        assert_eq!(Entry::read(&mut layer)?, None);
        Ok(())
    }
}
