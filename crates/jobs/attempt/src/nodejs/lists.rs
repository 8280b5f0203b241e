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
pub(super) fn find_archive<'a>(list: &'a str, major: u16, platform: &str) -> Option<(&'a str, &'a str)> {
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
pub(super) fn newest_version<'a>(index: &'a str, major: u16, platform: &str) -> Option<&'a str> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_archive_of_this_platform_and_version_is_found() {
        let list = "\
            01  node-v24.1.0-headers.tar.gz\n\
            02  node-v24.1.0-linux-x64-musl.tar.gz\n\
            03  node-v24.1.0-linux-x64.tar.xz\n\
            04  node-v24.1.0-linux-x64.tar.gz\n\
            05  node-v24.1.0.tar.gz\n";
        assert_eq!(find_archive(list, 24, "linux-x64"), Some(("v24.1.0", "04")));
        assert_eq!(find_archive(list, 24, "linux-x64-musl"), Some(("v24.1.0", "02")));
        assert_eq!(find_archive(list, 24, "linux-arm64"), None);
        assert_eq!(find_archive(list, 2, "linux-x64"), None);
    }

    #[test]
    fn a_version_that_was_not_built_for_this_platform_is_passed_over() {
        let index = "\
            version\tdate\tfiles\tnpm\n\
            v25.0.0\t2025-10-15\theaders,linux-x64-musl\t11\n\
            v24.2.0\t2025-06-09\theaders,linux-x64-musl-debug\t11\n\
            v24.1.0\t2025-05-21\theaders,linux-x64-musl\t11\n\
            v24.0.0\t2025-05-06\theaders,linux-x64-musl\t11\n";
        assert_eq!(newest_version(index, 24, "linux-x64-musl"), Some("v24.1.0"));
        assert_eq!(newest_version(index, 24, "linux-arm64-musl"), None);
    }
}
