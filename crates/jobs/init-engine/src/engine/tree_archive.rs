//! Packs a directory with all that an overlay file system needs: owners, devices, hard links and extended attributes.
//!
//! The usual image of a rootful engine has only the `tar` of BusyBox, which drops the attributes. Files that a layer
//! has deleted would then come back.

use std::collections::HashMap;
use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown, symlink};
use std::path::{Path, PathBuf};

use job_protocol::tar::{self, Entry};
use rustix::fs::{AtFlags, CWD, FileType, Mode, Timespec, Timestamps, XattrFlags};

/// Sockets are left out, because they are of no use without their process.
const KINDS: [(u8, FileType); 6] = [
    (tar::FILE, FileType::RegularFile),
    (tar::DIRECTORY, FileType::Directory),
    (tar::SYMBOLIC_LINK, FileType::Symlink),
    (tar::CHARACTER_DEVICE, FileType::CharacterDevice),
    (tar::BLOCK_DEVICE, FileType::BlockDevice),
    (tar::FIFO, FileType::Fifo),
];
/// The kernel's limit for the value of an extended attribute, and for the list of their names.
const MAX_ATTRIBUTE_BYTES: usize = 1 << 16;
/// The label belongs to the container that has written the file.
const SELINUX_LABEL: &[u8] = b"security.selinux";

/// Nothing may change below `root` meanwhile.
pub fn pack(root: &Path, to: &mut impl Write) -> io::Result<()> {
    let mut first_names = HashMap::<u64, PathBuf>::new();
    let mut directories = vec![PathBuf::new()];
    while let Some(directory) = directories.pop() {
        for file in fs::read_dir(root.join(&directory))? {
            let file = file?;
            let metadata = file.metadata()?;
            let Some(entry) = describe(root, directory.join(file.file_name()), &metadata)? else { continue };
            if let Some(first) = first_names.get(&metadata.ino()) {
                Entry { kind: tar::HARD_LINK, target: first.clone(), size: 0, ..entry }
                    .write(io::empty(), to)?;
                continue;
            }
            if metadata.is_file() {
                entry.write(File::open(file.path())?, to)?;
            } else {
                entry.write(io::empty(), to)?;
            }
            if metadata.is_dir() {
                directories.push(entry.path);
            } else if metadata.nlink() > 1 {
                first_names.insert(metadata.ino(), entry.path);
            }
        }
    }
    to.write_all(&tar::END)?;
    to.flush()
}

/// Creates files only in `root` and in the directories that it has created, so it follows no link.
pub fn unpack(from: &mut impl Read, root: &Path) -> io::Result<()> {
    let mut directories = HashMap::<PathBuf, Entry>::new();
    while let Some(entry) = Entry::read(from)? {
        let resolve = |name: &Path| {
            let path = root.join(name);
            if path.parent().is_some_and(|parent| parent == root || directories.contains_key(parent)) {
                Ok(path)
            } else {
                Err(io::Error::other("the archive names a file outside its folders"))
            }
        };
        let path = resolve(&entry.path)?;
        match entry.kind {
            tar::HARD_LINK => {
                fs::hard_link(resolve(&entry.target)?, path)?;
                continue;
            }
            tar::DIRECTORY => {
                fs::create_dir(&path)?;
                // Its entries would change its time, and inherit its access lists.
                directories.insert(path, entry);
                continue;
            }
            tar::FILE => entry.copy_content(from, &mut File::create_new(&path)?)?,
            tar::SYMBOLIC_LINK => symlink(&entry.target, &path)?,
            other => {
                let known = KINDS.into_iter().find(|(kind, _)| *kind == other);
                let (_, file_type) = known.ok_or(io::ErrorKind::InvalidData)?;
                let [major, minor] = entry.device;
                rustix::fs::mknodat(CWD, &path, file_type, Mode::empty(), rustix::fs::makedev(major, minor))?;
            }
        }
        set_metadata(&path, &entry)?;
    }
    // An archive that was cut between two entries lacks the second block of its end.
    from.read_exact(&mut [0; tar::BLOCK])?;
    directories.iter().try_for_each(|(path, entry)| set_metadata(path, entry))
}

fn describe(root: &Path, name: PathBuf, metadata: &Metadata) -> io::Result<Option<Entry>> {
    let file_type = FileType::from_raw_mode(metadata.mode());
    let Some((kind, _)) = KINDS.into_iter().find(|(_, known)| *known == file_type) else { return Ok(None) };
    let path = root.join(&name);
    Ok(Some(Entry {
        path: name,
        kind,
        mode: metadata.mode() & 0o7777,
        user: metadata.uid(),
        group: metadata.gid(),
        size: if metadata.is_file() { metadata.len() } else { 0 },
        modified: metadata.mtime().try_into().unwrap_or(0),
        modified_nanos: metadata.mtime_nsec().try_into().unwrap_or(0),
        target: if metadata.is_symlink() { fs::read_link(&path)? } else { PathBuf::new() },
        device: [rustix::fs::major(metadata.rdev()), rustix::fs::minor(metadata.rdev())],
        attributes: read_attributes(&path)?,
    }))
}

pub fn read_attributes(path: &Path) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
    let mut buffer = vec![0_u8; MAX_ATTRIBUTE_BYTES];
    let length = rustix::fs::llistxattr(path, &mut buffer[..])?;
    let names = buffer[..length].to_vec();
    let mut attributes = Vec::new();
    for name in names.split(|byte| *byte == 0).filter(|name| !name.is_empty() && *name != SELINUX_LABEL) {
        let length = rustix::fs::lgetxattr(path, name, &mut buffer[..])?;
        attributes.push((name.to_vec(), buffer[..length].to_vec()));
    }
    Ok(attributes)
}

/// The owner comes first, because changing it clears set-id bits and capabilities.
fn set_metadata(path: &Path, entry: &Entry) -> io::Result<()> {
    lchown(path, Some(entry.user), Some(entry.group))?;
    if entry.kind != tar::SYMBOLIC_LINK {
        fs::set_permissions(path, Permissions::from_mode(entry.mode))?;
    }
    for (name, value) in &entry.attributes {
        rustix::fs::lsetxattr(path, name.as_slice(), value, XattrFlags::empty())?;
    }
    let time = Timespec { tv_sec: entry.modified.cast_signed(), tv_nsec: entry.modified_nanos.into() };
    let times = Timestamps { last_access: time, last_modification: time };
    Ok(rustix::fs::utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tree_comes_back_whole_and_a_cut_archive_fails() -> io::Result<()> {
        // Before Linux 6.6, a `/tmp` in memory has no extended attributes for users.
        let disk = std::env::current_exe()?.with_file_name("");
        let old = tempfile::tempdir_in(&disk)?;
        let at = |name: &str| old.path().join(name);
        fs::create_dir(at("a"))?;
        rustix::fs::lsetxattr(at("a"), "user.mark", b"y", XattrFlags::empty())?;
        fs::write(at("a/file"), "text")?;
        fs::set_permissions(at("a/file"), Permissions::from_mode(0o4750))?;
        fs::hard_link(at("a/file"), at("same"))?;
        symlink("/nowhere", at("link"))?;
        rustix::fs::mknodat(CWD, at("pipe"), FileType::Fifo, Mode::RUSR, 0)?;
        let mut archive = Vec::new();
        pack(old.path(), &mut archive)?;

        let new = tempfile::tempdir_in(&disk)?;
        unpack(&mut archive.as_slice(), new.path())?;
        let describe = |file: Metadata| (file.mode(), file.nlink(), file.modified().ok());
        for name in ["a", "a/file", "same", "link", "pipe"] {
            let copy = new.path().join(name).symlink_metadata()?;
            assert_eq!(describe(copy), describe(at(name).symlink_metadata()?), "{name}");
        }
        assert_eq!(fs::read(new.path().join("a/file"))?, b"text");
        assert_eq!(rustix::fs::lgetxattr(new.path().join("a"), "user.mark", &mut [0_u8; 8][..])?, 1);
        for length in (0..archive.len()).step_by(tar::BLOCK / 2) {
            assert!(unpack(&mut &archive[..length], tempfile::tempdir()?.path()).is_err(), "{length}");
        }
        Ok(())
    }

    #[test]
    fn entry_cannot_leave_the_root() -> io::Result<()> {
        let outer = tempfile::tempdir()?;
        let root = outer.path().join("root");
        fs::create_dir(&root)?;
        fs::write(root.join("file"), "")?;
        symlink("..", root.join("link"))?;
        for name in [PathBuf::from("../out"), PathBuf::from("link/out"), outer.path().join("out")] {
            let mut archive = Vec::new();
            let entry = Entry { path: name, kind: tar::HARD_LINK, target: "file".into(), ..Entry::default() };
            entry.write(io::empty(), &mut archive)?;
            assert!(unpack(&mut archive.as_slice(), &root).unwrap_err().to_string().contains("outside"));
        }
        Ok(())
    }
}
