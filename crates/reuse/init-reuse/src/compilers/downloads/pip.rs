//! The wheels that pip 23.3 or later has downloaded. No page of an index is kept, and no wheel that pip has built.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use super::{Basis, Destination, Files, Store, has_ending};

/// How a wheel begins, and the description of one that an index serves beside it.
const BODY_STARTS: [&[u8]; 2] = [b"PK\x03\x04", b"Metadata-Version:"];
/// Names of headers in small letters, as MessagePack writes them: 0xa0 plus the length, and then the text.
const DATE: &[u8] = b"\xa4date";
const ETAG: &[u8] = b"\xa4etag";
const PYPI_FILE: &[u8] = b"\xb3x-pypi-file-project";

pub(super) const RESPONSES: Store = Store {
    tool: "pip-downloads",
    project_files: &["*requirements.txt", "noxfile.py", "pyproject.toml", "setup.py", "tox.ini"],
    basis: Basis::CheckedByTool { programs: &["pip", "pip3", "pipx"] },
    directory: |step| Some(step.directory("XDG_CACHE_HOME", ".cache")?.join("pip/http-v2")),
    is_excluded: |_| false,
    select: select_responses,
};

/// A response is two files: `NAME` has its headers, and `NAME.body` its body.
fn select_responses(destination: &Destination, files: &mut Files) {
    let bodies = files.iter().filter(|(path, _)| has_ending(path, &[".body"]));
    let restored = bodies.clone().filter(|(path, _)| destination.restored.contains(path));
    let restored: Vec<_> = restored.map(|(path, found)| (path, found.len())).collect();

    let mut selected = BTreeSet::new();
    for (body, found) in bodies {
        let headers = body.with_extension("");
        let is_wheel = BODY_STARTS.iter().any(|start| destination.starts_with(body, start));
        if is_wheel
            && !is_copy(destination, body, found.len(), &restored)
            && require_check(&destination.directory.join(&headers)).is_some()
        {
            selected.insert(headers);
        }
    }
    files.retain(|(path, _)| selected.contains(&path.with_extension("")));
}

/// An index that redirects to signed URLs gives a wheel another URL in every run, so pip would never find the copy.
fn is_copy(destination: &Destination, body: &Path, size: u64, restored: &[(&PathBuf, u64)]) -> bool {
    let mut as_large = restored.iter().filter(|(_, other_size)| *other_size == size);
    !destination.restored.contains(body)
        && as_large.any(|(other, _)| destination.sha1(other) == destination.sha1(body))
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

#[cfg(test)]
mod tests {
    use super::super::tests::{kept, kept_in, write_files};
    use super::*;
    use crate::compilers::archive::MAX_BYTES;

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
    fn restored_wheel_is_not_kept_again_under_another_url() {
        let stored = |body: &[u8]| {
            let files: [(&str, &[u8]); 4] =
                [("new", ETAG), ("new.body", body), ("old", ETAG), ("old.body", b"PK\x03\x04a")];
            kept(&RESPONSES, "", &["old", "old.body"], &files)
        };

        assert!(stored(b"PK\x03\x04a").is_empty());
        assert_eq!(stored(b"PK\x03\x04b"), ["new", "new.body", "old", "old.body"]);
    }

    #[test]
    fn wheel_that_does_not_fit_is_left_out_with_its_headers() {
        let wheel = BODY_STARTS[0];
        let directory =
            write_files(&[("large", ETAG), ("large.body", wheel), ("small", ETAG), ("small.body", wheel)]);
        let large = fs::File::options().write(true).open(directory.path().join("large.body")).unwrap();
        large.set_len(MAX_BYTES).unwrap();

        assert_eq!(kept_in(directory.path(), &RESPONSES, "", &[]), ["small", "small.body"]);
    }
}
