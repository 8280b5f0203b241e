//! Paths and links on Windows. The portable form of `C:\a\b` is `/C:/a/b`.

use std::fs::{self, Metadata};
use std::io;
use std::os::windows::fs::{symlink_dir, symlink_file};
use std::path::{Path, PathBuf};

use init_system::sys;
use job_protocol::message::Bytes;

use super::LinkPlace;

const FORBIDDEN_CHARACTERS: [char; 8] = ['\\', ':', '"', '<', '>', '|', '?', '*'];
const DEVICES: [&str; 6] = ["CON", "CONIN$", "CONOUT$", "PRN", "AUX", "NUL"];
const NUMBERED_DEVICES: [&str; 2] = ["COM", "LPT"];

pub fn to_portable(path: &Path) -> Bytes {
    let text = path.to_string_lossy();
    let mut text = text.strip_prefix(r"\\?\").unwrap_or(&text).replace('\\', "/");
    if is_drive(text.split('/').next().unwrap_or_default()) {
        text[..1].make_ascii_uppercase();
        text.insert(0, '/');
    }
    Bytes(text.into_bytes())
}

/// Refuses names that mean something else here than where they were written, such as `..\x` or `x:y`.
pub fn from_portable(path: &Bytes) -> io::Result<PathBuf> {
    let text = String::from_utf8_lossy(&path.0);
    let with_drive =
        text.strip_prefix('/').filter(|rest| is_drive(rest.split('/').next().unwrap_or_default()));
    let (drive, rest) = with_drive.map_or(("", &*text), |rest| rest.split_at(2));
    if let Some(name) = rest.split('/').find(|name| name.contains(FORBIDDEN_CHARACTERS) || is_device(name)) {
        return Err(io::Error::new(
            io::ErrorKind::InvalidFilename,
            format!("Windows does not allow the name {name:?}"),
        ));
    }
    Ok(format!("{drive}{}", if rest.is_empty() { "/" } else { rest }).replace('/', "\\").into())
}

fn is_drive(part: &str) -> bool {
    matches!(part.as_bytes(), [letter, b':'] if letter.is_ascii_alphabetic())
}

fn is_device(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or_default().trim_end().to_ascii_uppercase();
    let is_numbered =
        |device: &&str| matches!(stem.strip_prefix(*device).map(str::as_bytes), Some([b'1'..=b'9']));
    DEVICES.contains(&stem.as_str()) || NUMBERED_DEVICES.iter().any(is_numbered)
}

pub fn mode(found: &Metadata) -> u32 {
    if found.is_dir() { 0o755 } else { 0o644 }
}

/// Returns whether the result leads to its target. Only administrators may create symbolic links, unless developer mode is on.
pub fn create_link(path: &Path, target: &Bytes, place: LinkPlace) -> io::Result<bool> {
    if let Ok(target) = from_portable(target) {
        let resolved = path.parent().unwrap_or(path).join(&target);
        let is_directory = resolved.is_dir();
        let created = if is_directory { symlink_dir(target, path) } else { symlink_file(target, path) };
        // Wine reports a success without creating anything.
        if created.is_ok() && fs::symlink_metadata(path).is_ok() {
            return Ok(true);
        }
        if is_directory && place == LinkPlace::Other && sys::create_junction(path, &resolved).is_ok() {
            return Ok(true);
        }
    }
    fs::write(path, &target.0).map(|()| false)
}

/// Makes a target on the same drive relative. That of a junction is always absolute, and a cache would leave it out.
pub fn link_target(link: &Path) -> Bytes {
    let target = to_portable(&fs::read_link(link).unwrap_or_default());
    let directory = to_portable(link.parent().unwrap_or(link));
    let [to, from] = [&target, &directory].map(|path| Vec::from_iter(path.0.split(|byte| *byte == b'/')));
    let shared = to.iter().zip(&from).take_while(|(a, b)| a.eq_ignore_ascii_case(b)).count();
    // The first two parts are the root and the drive.
    if shared < 2 {
        return target;
    }
    Bytes([&[&b"."[..]], &vec![&b".."[..]; from.len() - shared][..], &to[shared..]].concat().join(&b'/'))
}
