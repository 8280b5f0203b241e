//! Parses the checksum lists and the release index on Node.js download servers.

use std::env::consts::ARCH;

use super::Build;

/// Returns a build's platform as it appears in archive names, such as `linux-x64`.
pub(super) fn platform(build: Build) -> String {
    if let Build::Foreign(platform) = build {
        return platform.to_owned();
    }
    let processor = match ARCH {
        "x86_64" => "x64",
        "aarch64" => "arm64",
        other => other,
    };
    let suffix = if build == Build::Musl { "-musl" } else { "" };
    format!("linux-{processor}{suffix}")
}

/// Finds the archive for a platform in a `SHASUMS256.txt`, which lists the files of one release. Returns its
/// version (with a leading `v`) and its SHA-256 in hexadecimal.
pub fn find_archive<'a>(list: &'a str, major: u16, platform: &str) -> Option<(&'a str, &'a str)> {
    let start = format!("v{major}.");
    let end = format!("-{platform}.tar.gz");
    list.lines().find_map(|line| {
        let (sha256, name) = line.split_once("  ")?;
        let version = name.strip_prefix("node-")?.strip_suffix(&end)?;
        version.starts_with(&start).then_some((version, sha256))
    })
}

/// Returns the SHA-256 that a `SHASUMS256.txt` lists for a file.
pub(super) fn find_file<'a>(list: &'a str, name: &str) -> Option<&'a str> {
    list.lines().find_map(|line| line.strip_suffix(name)?.strip_suffix("  "))
}

/// Finds the latest release of `major` for `platform` in an `index.tab`, which lists releases newest first.
pub fn newest_version<'a>(index: &'a str, major: u16, platform: &str) -> Option<&'a str> {
    let start = format!("v{major}.");
    index.lines().find_map(|line| {
        let mut columns = line.split('\t');
        let version = columns.next()?;
        let _date = columns.next()?;
        let files = columns.next()?;
        let fits = version.starts_with(&start) && files.split(',').any(|file| file == platform);
        fits.then_some(version)
    })
}
