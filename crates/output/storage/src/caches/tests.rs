//! Tests that archives can be restored, and that archives no node would have made are refused (bad-input rows
//! 26 and 27).

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::Path;

use tar::{Builder, EntryType, Header};

use super::archive::Archive;
use super::*;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const LIMITS: Limits = Limits { entries: 100, bytes: 1 << 30, ratio: 100 };

fn paths(text: &str) -> Result<Paths> {
    Ok(Paths::parse(text, "/workspace")?)
}

fn restore(
    archive: &[u8],
    limits: Limits,
    text: &str,
    into: &Path,
) -> std::result::Result<(UnpackSummary, Vec<u8>), Error> {
    let mut container = Vec::new();
    let local = &LocalFolders::new([(Root::Workspace, safe_fs::Folder::new(into))], None);
    let remote = RemoteFolders { workspace: "", home: "/home/me" };
    let places = Destinations { local, remote, container: &mut container };
    let done = unpack(archive, archive.len() as u64, &Paths::parse(text, "/workspace")?, limits, places)?;
    Ok((done, container))
}

#[test]
fn cached_workspace_files_are_restored_unchanged() -> Result {
    let from = tempfile::tempdir()?;
    let to = tempfile::tempdir()?;
    let long = "d".repeat(200);
    fs::create_dir_all(from.path().join("target/empty"))?;
    fs::create_dir_all(from.path().join("target").join(&long))?;
    fs::write(from.path().join("target").join(&long).join(&long), "deep")?;
    fs::write(from.path().join("target/run"), "#!/bin/sh")?;
    fs::set_permissions(from.path().join("target/run"), fs::Permissions::from_mode(0o4755))?;
    fs::File::open(from.path().join("target/run"))?
        .set_modified(std::time::UNIX_EPOCH + std::time::Duration::from_secs(1_000_000))?;
    fs::write(from.path().join("target/skip.map"), "x")?;
    fs::write(from.path().join("other"), "x")?;
    symlink("run", from.path().join("target/link"))?;
    symlink("/etc/passwd", from.path().join("target/out"))?;
    rustix::fs::mknodat(
        rustix::fs::CWD,
        from.path().join("target/fifo"),
        rustix::fs::FileType::Fifo,
        0o600.into(),
        0,
    )?;
    let text = "target\n!**/*.map";
    let mut archive = Archive::new(Vec::new(), LIMITS)?;
    archive.add_folder(Root::Workspace, &safe_fs::Folder::new(from.path()), &paths(text)?)?;
    let (kept, bytes) = archive.finish()?;
    assert_eq!((kept.entries, kept.bytes, kept.left_out_count), (7, 13, 1), "{kept:?}");
    // Existing files in the way are replaced; others stay.
    fs::create_dir_all(to.path().join("target/run/was"))?;
    fs::write(to.path().join("target/mine"), "x")?;
    let (done, container) = restore(&bytes, LIMITS, text, to.path())?;
    assert_eq!((done.entries, done.bytes), (7, 13));
    assert!(container.iter().all(|byte| *byte == 0), "a tar of nothing");
    let run = fs::metadata(to.path().join("target/run"))?;
    assert_eq!((run.mode() & 0o7777, run.mtime()), (0o755, 1_000_000));
    assert_eq!(fs::read_link(to.path().join("target/link"))?, Path::new("run"));
    assert_eq!(fs::read_link(to.path().join("target/out"))?, Path::new("/etc/passwd"));
    assert_eq!(fs::read_to_string(to.path().join("target").join(&long).join(&long))?, "deep");
    assert!(to.path().join("target/empty").is_dir() && to.path().join("target/mine").exists());
    for absent in ["target/fifo", "target/skip.map", "other"] {
        assert!(fs::symlink_metadata(to.path().join(absent)).is_err(), "{absent}");
    }
    Ok(())
}

/// Runs a script in a folder, and then lists the folder's entries with all that `tar --posix` keeps.
fn describe_after(folder: &Path, script: &str) -> Result<String> {
    let script = format!("{script}\nfind env -printf '%p %y %m %U %n %T@ %l\\n' | sort");
    let output = std::process::Command::new("sh").args(["-ec", &script]).current_dir(folder).output()?;
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

#[test]
fn modes_owners_times_and_links_come_back() -> Result {
    let from = tempfile::tempdir()?;
    let to = tempfile::tempdir()?;
    let script =
        "mkdir -p env/private; cd env; echo 1 >one; ln one private/two; ln -s one link; chmod 500 private
        chown -h 7 link one; touch -hd '2020-01-01 00:00:00.123456789' * .; cd ..";
    let saved = describe_after(from.path(), script)?;
    let mut archive = Archive::new(Vec::new(), LIMITS)?;
    archive.add_folder(Root::Workspace, &safe_fs::Folder::new(from.path()), &paths("env")?)?;
    let (_, bytes) = archive.finish()?;

    restore(&bytes, LIMITS, "env", to.path())?;
    assert_eq!(describe_after(to.path(), "")?, saved);

    // A spare gets only what it lacks.
    let link =
        || fs::symlink_metadata(to.path().join("env/link")).map(|found| (found.ino(), found.ctime_nsec()));
    let kept = link()?;
    fs::remove_file(to.path().join("env/one"))?;
    let local = LocalFolders::new([(Root::Workspace, safe_fs::Folder::new(to.path()))], None);
    let local = LocalFolders { keeps_existing: true, ..local };
    unpack(&bytes[..], bytes.len() as u64, &paths("env")?, LIMITS, Destinations::only(&local))?;
    assert_eq!((describe_after(to.path(), "")?, link()?), (saved, kept));
    Ok(())
}

/// Returns the archive of the folder `env` that a script makes, and its description.
fn save_after(script: &str) -> Result<(Vec<u8>, String)> {
    let from = tempfile::tempdir()?;
    let saved = describe_after(from.path(), script)?;
    let mut archive = Archive::new(Vec::new(), LIMITS)?;
    archive.add_folder(Root::Workspace, &safe_fs::Folder::new(from.path()), &paths("env")?)?;
    Ok((archive.finish()?.1, saved))
}

#[test]
fn link_targets_come_back_byte_for_byte() -> Result {
    let to = tempfile::tempdir()?;
    let long = "t//".repeat(40);
    let script = format!("mkdir env; ln -s ./a//b/./c/ env/short; ln -s {long} env/{}", "n".repeat(120));
    let (bytes, saved) = save_after(&script)?;

    restore(&bytes, LIMITS, "env", to.path())?;
    assert_eq!(describe_after(to.path(), "")?, saved);
    Ok(())
}

#[test]
fn existing_directories_get_the_saved_mode_and_time_unless_they_are_another_users() -> Result {
    let (bytes, saved) = save_after("mkdir -p env/private; touch env/private/file; chmod 700 env/private")?;
    let existing = |owner| -> Result<(tempfile::TempDir, LocalFolders)> {
        let to = tempfile::tempdir()?;
        describe_after(to.path(), "mkdir -p env/private; chmod 755 env/private")?;
        let local = LocalFolders::new([(Root::Workspace, safe_fs::Folder::new(to.path()))], owner);
        Ok((to, local))
    };

    let (to, local) = existing(None)?;
    unpack(&bytes[..], bytes.len() as u64, &paths("env")?, LIMITS, Destinations::only(&local))?;
    assert_eq!(describe_after(to.path(), "")?, saved);

    // That tree now serves as a spare.
    let (other, local) = existing(None)?;
    let target = safe_fs::open_root(other.path())?;
    let merged = safe_fs::merge_tree(to.path(), std::os::fd::AsFd::as_fd(&target), None)?;
    local.update_shared_directories(Root::Workspace, &paths("env/private/file")?, &merged.shared)?;
    assert_eq!(fs::metadata(other.path().join("env/private"))?.mode() & 0o777, 0o755);
    local.update_shared_directories(Root::Workspace, &paths("env")?, &merged.shared)?;
    assert_eq!(describe_after(other.path(), "")?, saved);

    let (to, local) = existing(Some((12345, 12345)))?;
    unpack(&bytes[..], bytes.len() as u64, &paths("env")?, LIMITS, Destinations::only(&local))?;
    let found = fs::metadata(to.path().join("env/private"))?;
    assert_eq!((found.uid(), found.mode() & 0o777), (0, 0o755));
    Ok(())
}

/// A tar archive as the engine returns it for `/srv/.x`.
#[test]
fn cached_container_files_are_restored_to_the_current_home() -> Result {
    let mut engines = Builder::new(Vec::new());
    let mut file = Header::new_gnu();
    file.set_mode(0o4755);
    file.set_uid(7);
    file.set_gid(8);
    file.set_mtime(9);
    file.set_size(2);
    engines.append_data(&mut file, ".x/bin/tool", &b"ab"[..])?;
    let mut link = Header::new_gnu();
    link.set_entry_type(EntryType::Link);
    link.set_mode(0o755);
    link.set_mtime(0);
    link.set_uid(0);
    link.set_gid(0);
    link.set_size(0);
    engines.append_link(&mut link, ".x/bin/same", ".x/bin/tool")?;
    engines.append_link(&mut link, ".x/bin/other", ".x/not/kept")?;
    link.set_entry_type(EntryType::Symlink);
    engines.append_link(&mut link, ".x/bin/abs", "/usr/bin/tool")?;
    let engines = engines.into_inner()?;
    let text = "~/.x\n!~/.x/not";
    let mut archive = Archive::new(Vec::new(), LIMITS)?;
    archive.add_container(&engines[..], Root::Home, ".x", &paths(text)?)?;
    let (kept, bytes) = archive.finish()?;
    assert_eq!((kept.entries, kept.left_out_count), (3, 1), "{kept:?}");
    let to = tempfile::tempdir()?;
    let (done, container) = restore(&bytes, LIMITS, text, to.path())?;
    assert_eq!(done.entries, 3);
    assert_eq!(fs::read_dir(to.path())?.count(), 0, "nothing on the node");
    let mut tar = tar::Archive::new(&container[..]);
    let mut found = Vec::new();
    for entry in tar.entries()? {
        let entry = entry?;
        let link = entry.link_name()?.map(|link| link.display().to_string()).unwrap_or_default();
        let header = entry.header();
        found.push((
            entry.path()?.display().to_string(),
            link,
            header.mode()?,
            header.uid()?,
            header.mtime()?,
        ));
    }
    let home = |name: &str| format!("home/me/.x/bin/{name}");
    let wanted = [
        (home("tool"), String::new(), 0o755, 7, 9),
        (home("same"), home("tool"), 0o755, 0, 0),
        (home("abs"), "/usr/bin/tool".to_owned(), 0o755, 0, 0),
    ];
    assert_eq!(found, wanted);
    Ok(())
}

/// Row 27.
#[test]
fn name_of_megabytes_is_refused_before_it_is_read() -> Result {
    let mut tar = Builder::new(zstd::Encoder::new(Vec::new(), 1)?);
    let mut header = Header::new_gnu();
    header.set_entry_type(EntryType::GNULongName);
    header.set_size(8 << 20);
    header.set_cksum();
    tar.append(&header, io::Read::take(io::repeat(b'a'), 8 << 20))?;
    let archive = tar.into_inner()?.finish()?;
    let to = tempfile::tempdir()?;
    let error = restore(&archive, LIMITS, "kept", to.path()).err().ok_or("it was restored")?;
    assert!(error.to_string().contains("more than 1048576 bytes of headers"), "{error}");
    Ok(())
}

/// An archive of one entry that is written without any checks.
fn created(name: &str, kind: EntryType, link: &str, mode: u32) -> Result<Vec<u8>> {
    let mut tar = Builder::new(zstd::Encoder::new(Vec::new(), 1)?);
    let mut header = Header::new_gnu();
    header.as_gnu_mut().ok_or("not gnu")?.name[..name.len()].copy_from_slice(name.as_bytes());
    header.as_gnu_mut().ok_or("not gnu")?.linkname[..link.len()].copy_from_slice(link.as_bytes());
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(0);
    header.set_cksum();
    tar.append(&header, io::empty())?;
    Ok(tar.into_inner()?.finish()?)
}

/// Row 26.
#[test]
fn unsafe_cache_entries_are_refused_by_name_and_nothing_is_written() -> Result {
    let dir = tempfile::tempdir()?;
    for (name, kind, link, mode, words) in [
        ("workspace/../x", EntryType::Regular, "", 0o644, "is outside of"),
        ("/etc/passwd", EntryType::Regular, "", 0o644, "is outside of"),
        ("workspace", EntryType::Directory, "", 0o755, "is outside of"),
        ("elsewhere/x", EntryType::Regular, "", 0o644, "is outside of"),
        ("workspace/other", EntryType::Regular, "", 0o644, "not among its paths"),
        ("home/.ssh/id", EntryType::Regular, "", 0o644, "not among its paths"),
        ("workspace/kept/x", EntryType::Link, "home/kept/y", 0o644, "hard link to another place"),
        ("home/kept/x", EntryType::Link, "container/etc/shadow", 0o644, "hard link to another place"),
        ("home/kept/x", EntryType::Link, "home/../etc/shadow", 0o644, "hard link to another place"),
        ("workspace/kept/x", EntryType::Char, "", 0o644, "neither a file"),
        ("workspace/kept/x", EntryType::Block, "", 0o644, "neither a file"),
        ("container/opt/x", EntryType::Fifo, "", 0o644, "neither a file"),
        ("workspace/kept/x", EntryType::Regular, "", 0o4755, "privileges"),
        ("container/opt/x", EntryType::Regular, "", 0o2755, "privileges"),
    ] {
        let archive = created(name, kind, link, mode)?;
        let error = restore(&archive, LIMITS, "kept\n~/kept\n/opt", dir.path());
        let error = error.err().map(|e| e.to_string()).unwrap_or_default();
        assert!(
            error.contains(words) && error.contains(name.rsplit('/').next().unwrap_or(name)),
            "{name}: {error}"
        );
    }
    let left: Vec<_> = fs::read_dir(dir.path().join("kept")).map(Iterator::collect).unwrap_or_default();
    assert!(left.is_empty(), "{left:?}");
    Ok(())
}

/// Row 26: a symbolic link that existed before, or was just restored.
#[test]
fn nothing_is_written_through_a_link() -> Result {
    let dir = tempfile::tempdir()?;
    let outside = tempfile::tempdir()?;
    let link = created("workspace/kept", EntryType::Symlink, &outside.path().to_string_lossy(), 0o777)?;
    restore(&link, LIMITS, "kept", dir.path())?;
    assert_eq!(fs::read_link(dir.path().join("kept"))?, outside.path());
    let archive = created("workspace/kept/x", EntryType::Regular, "", 0o644)?;
    assert!(matches!(restore(&archive, LIMITS, "kept", dir.path()), Err(Error::Io { .. })));
    assert_eq!(fs::read_dir(outside.path())?.count(), 0);
    Ok(())
}

/// Row 27.
#[test]
fn oversized_caches_bombs_and_extended_headers_are_refused() -> Result {
    let from = tempfile::tempdir()?;
    let to = tempfile::tempdir()?;
    for n in 0..5 {
        fs::write(from.path().join(n.to_string()), [0; 100])?;
    }
    let archive = |limits| {
        let mut archive = Archive::new(Vec::new(), limits)?;
        archive.add_folder(
            Root::Workspace,
            &safe_fs::Folder::new(from.path()),
            &Paths::parse(".", "/workspace")?,
        )?;
        archive.finish()
    };
    let few = Limits { entries: 4, ..LIMITS };
    let small = Limits { bytes: 499, ..LIMITS };
    for limits in [few, small] {
        assert!(matches!(archive(limits), Err(Error::LimitExceeded { .. })));
        let bytes = archive(LIMITS)?.1;
        assert!(matches!(restore(&bytes, limits, ".", to.path()), Err(Error::LimitExceeded { .. })));
    }
    // A few kilobytes that expand to more than the first 256 MiB.
    fs::File::create(from.path().join("zeros"))?.set_len(300 << 20)?;
    let (kept, bytes) = archive(LIMITS)?;
    assert!(kept.bytes > 300 << 20 && bytes.len() < 1 << 20);
    let refused = restore(&bytes, Limits { ratio: 1, ..LIMITS }, "zeros\n[0-4]", to.path());
    assert!(matches!(refused, Err(Error::LimitExceeded { .. })), "{refused:?}");
    // The entry has one name for readers of extended headers, and another for all others.
    let mut tar = Builder::new(zstd::Encoder::new(Vec::new(), 1)?);
    tar.append_pax_extensions([("path", &b"workspace/a"[..])])?;
    let mut header = Header::new_ustar();
    header.set_path("workspace/b")?;
    header.set_size(0);
    header.set_mode(0o644);
    header.set_cksum();
    tar.append(&header, io::empty())?;
    let bytes = tar.into_inner()?.finish()?;
    let error = restore(&bytes, LIMITS, ".", to.path()).err().map(|e| e.to_string()).unwrap_or_default();
    assert!(error.contains("extended headers"), "{error}");
    // A truncated archive, and bytes that are no archive.
    fs::remove_file(from.path().join("zeros"))?;
    let whole = archive(LIMITS)?.1;
    assert!(matches!(restore(&whole[..whole.len() / 2], LIMITS, ".", to.path()), Err(Error::Io { .. })));
    assert!(matches!(restore(b"garbage", LIMITS, ".", to.path()), Err(Error::Io { .. })));
    Ok(())
}

/// Described in `fixtures::golden`.
#[test]
fn a_cache_of_the_first_release_is_found_and_restored() -> Result {
    let version = "17e5a776c199ca4403c49cfd3f18387a3c14483713ed7645daa7b6475c63b560";
    assert_eq!(hex::encode(paths("deps")?.version()), version);
    let archive = fixtures::golden::file("cache.tar.zst")?;
    let to = tempfile::tempdir()?;
    let (done, _) = restore(&archive, LIMITS, "deps", to.path())?;
    assert_eq!((done.entries, done.bytes), (5, 14));
    assert_eq!(fs::read_to_string(to.path().join("deps/link"))?, "one\n");
    assert_eq!(fs::metadata(to.path().join("deps/tool"))?.permissions().mode() & 0o777, 0o755);
    Ok(())
}
