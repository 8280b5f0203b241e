//! File names and wildcards as Windows needs them.

use client::internals::paths::{is_plain_on_windows, matching_files};

#[test]
fn names_with_a_meaning_on_windows_are_not_plain() {
    for name in
        ["..\\x", "C:x", "a:stream", "CON", "nul.tar.gz", "aux .c", "com1", "LPT²", ".. ", "a.", "a?", "\n"]
    {
        assert!(!is_plain_on_windows(name), "{name:?}");
    }
    for name in ["a.txt", ".git", "console", "com", "com10", "a.con", "test (a, b)", "é"] {
        assert!(is_plain_on_windows(name), "{name:?}");
    }
}

#[test]
fn wildcards_match_names_in_any_case() {
    let dir = tempfile::tempdir().unwrap();
    let files = ["a.yml", "b.YML", "c.txt"].map(|name| dir.path().join(name));
    files.iter().for_each(|file| std::fs::write(file, "").unwrap());
    assert_eq!(matching_files(&dir.path().join("*.yml")).unwrap(), files[..2]);
    assert_eq!(matching_files(&dir.path().join("*.json")), None);
}
