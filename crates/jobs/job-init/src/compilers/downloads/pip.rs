//! The wheels that pip 23.3 or later has downloaded, and those that pip has built. No page of an index is kept.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;
use sha2::{Digest, Sha224};

use super::{Basis, Destination, Files, Step, Store, has_ending};

/// How a wheel begins, and the description of one that an index serves beside it.
const BODY_STARTS: [&[u8]; 2] = [b"PK\x03\x04", b"Metadata-Version:"];
/// Names of headers in small letters, as MessagePack writes them: 0xa0 plus the length, and then the text.
const DATE: &[u8] = b"\xa4date";
const ETAG: &[u8] = b"\xa4etag";
const PYPI_FILE: &[u8] = b"\xb3x-pypi-file-project";

pub(super) const RESPONSES: Store = Store {
    tool: "pip-downloads",
    project_files: &["*.py", "*requirements.txt", "pyproject.toml", "tox.ini"],
    basis: Basis::CheckedByTool { programs: &["pip", "pip3", "pipx"] },
    directory: |step| in_cache(step, "http-v2"),
    is_excluded: |_| false,
    select: select_responses,
};

pub(super) const BUILT_WHEELS: Store =
    Store { directory: |step| in_cache(step, "wheels"), select: select_built_wheels, ..RESPONSES };

fn in_cache(step: &Step, folder: &str) -> Option<PathBuf> {
    Some(step.directory("XDG_CACHE_HOME", ".cache")?.join("pip").join(folder))
}

/// A response is two files: `NAME` has its headers, and `NAME.body` its body.
fn select_responses(destination: &Destination, files: &mut Files) {
    let mut selected = BTreeSet::new();
    for (body, _) in files.iter().filter(|(path, _)| has_ending(path, &[".body"])) {
        let headers = body.with_extension("");
        let is_wheel = BODY_STARTS.iter().any(|start| destination.starts_with(body, start));
        if is_wheel && require_check(&destination.directory.join(&headers)).is_some() {
            selected.insert(headers);
        }
    }
    files.retain(|(path, _)| selected.contains(&path.with_extension("")));
}

/// Makes pip ask the index whether the file has changed. pip finds a response by its URL alone, and most indexes let a file
/// be replaced, however long they let it be cached. PyPI does not. Returns None if pip could not ask.
fn require_check(headers: &Path) -> Option<()> {
    let mut bytes = fs::read(headers).ok()?;
    if find(&bytes, PYPI_FILE).is_some() {
        return Some(());
    }
    find(&bytes, ETAG)?;

    // A response without a date is never fresh. The new name is as long, so the file stays valid.
    while let Some(start) = find(&bytes, DATE) {
        bytes[start + 1] = b'_';
    }
    fs::write(headers, bytes).ok()
}

fn find(bytes: &[u8], name: &[u8]) -> Option<usize> {
    bytes.windows(name.len()).position(|window| window.eq_ignore_ascii_case(name))
}

/// Leaves out wheels with native code. Those depend on the machine's libraries and on variables, which pip's key lacks.
fn select_built_wheels(destination: &Destination, files: &mut Files) {
    let wheels = files.iter().map(|(path, _)| path).filter(|path| has_ending(path, &["-none-any.whl"]));
    let mut selected = BTreeSet::new();
    for wheel in wheels {
        let origin = wheel.with_file_name("origin.json");
        if is_keyed_by_content(destination, &origin) == Some(true) {
            selected.extend([wheel.clone(), origin]);
        }
    }
    files.retain(|(path, _)| selected.contains(path));
}

/// The folder's name is a digest of the source's URL, the version of Python, and the source's checksum if the index has named
/// one. `origin.json` has a checksum in any case, so only the name shows that pip would notice another source.
fn is_keyed_by_content(destination: &Destination, origin: &Path) -> Option<bool> {
    let source: Value = serde_json::from_str(&destination.read(origin)).ok()?;
    let url = source["url"].as_str().filter(|url| url.starts_with("http"))?;
    let sum = source["archive_info"]["hashes"]["sha256"].as_str()?;
    let name = origin.parent()?.to_str()?.replace('/', "");

    Some((0..100).any(|minor| folder_name(url, sum, minor) == name))
}

fn folder_name(url: &str, sum: &str, python_minor: u8) -> String {
    let python = format!(r#""interpreter_name":"cp","interpreter_version":"3{python_minor}""#);
    hex::encode(Sha224::digest(format!(r#"{{{python},"sha256":"{sum}","url":"{url}"}}"#)))
}

#[cfg(test)]
mod tests {
    use super::super::tests::{kept, kept_in, write_files};
    use super::*;

    #[test]
    fn wheels_of_other_indexes_than_pypi_lose_their_date_and_pages_are_not_kept() {
        let headers = b"\xa4Date\xa1x\xa4ETag\xa1x";
        let of_pypi = b"\xa4Date\xa1x\xb3x-pypi-file-project\xa1a";
        let directory = write_files(&[
            ("a/private", headers),
            ("a/private.body", b"PK\x03\x04"),
            ("a/pypi", of_pypi),
            ("a/pypi.body", b"Metadata-Version: 2.1"),
            ("a/page", headers),
            ("a/page.body", b"<html>"),
            ("a/untagged", b"\xa4Date\xa1x"),
            ("a/untagged.body", b"PK\x03\x04"),
        ]);

        let paths = kept_in(directory.path(), &RESPONSES, "", &[]);

        assert_eq!(paths, ["a/private", "a/private.body", "a/pypi", "a/pypi.body"]);
        assert_eq!(fs::read(directory.path().join("a/private")).unwrap(), b"\xa4_ate\xa1x\xa4ETag\xa1x");
        assert_eq!(fs::read(directory.path().join("a/pypi")).unwrap(), of_pypi);
    }

    #[test]
    fn built_wheel_is_kept_only_if_it_is_pure_and_its_key_has_the_checksum_of_a_download() {
        let kept_count = |url: &str, sum_in_key: &str, wheel: &str| {
            let folder = folder_name(url, sum_in_key, 12);
            let origin = format!(r#"{{"url": "{url}", "archive_info": {{"hashes": {{"sha256": "ab"}}}}}}"#);
            let files: [(&str, &[u8]); 2] =
                [(&format!("{folder}/origin.json"), origin.as_bytes()), (&format!("{folder}/{wheel}"), b"x")];
            kept(&BUILT_WHEELS, "", &[], &files).len()
        };
        let url = "https://example.com/a-1.tar.gz";

        assert_eq!(kept_count(url, "ab", "a-1-py3-none-any.whl"), 2);
        assert_eq!(kept_count(url, "", "a-1-py3-none-any.whl"), 0);
        assert_eq!(kept_count(url, "ab", "a-1-cp312-cp312-linux_x86_64.whl"), 0);
        assert_eq!(kept_count("file:///a-1.tar.gz", "ab", "a-1-py3-none-any.whl"), 0);
    }
}
