//! Patterns that select branches and tags.

use domain::branches::{check, include};

#[test]
fn patterns_include_and_exclude_refs() {
    for (patterns, included, others) in [
        ("", "heads/a/b tags/v1", ""),
        ("main", "heads/main", "heads/mains heads/a/main tags/main"),
        ("release/*", "heads/release/1", "heads/release heads/release/1/2"),
        ("r/** !r/**-alpha", "heads/r/1/2", "heads/r/1/2-alpha heads/main"),
        ("**/fix", "heads/fix heads/a/b/fix", "heads/prefix"),
        ("!bot/**", "heads/main tags/v1", "heads/bot/a/b"),
        ("refs/tags/v* refs/heads/main", "tags/v1.2 heads/main", "heads/v1"),
        ("*ü*c++", "heads/grün-c++", "heads/grün-cc"),
    ] {
        let patterns: Vec<_> = patterns.split_whitespace().map(str::to_owned).collect();
        assert!(patterns.iter().all(|pattern| check(pattern).is_ok()));
        let includes = |name| include(&patterns, &format!("refs/{name}"));
        assert!(included.split_whitespace().all(includes), "{patterns:?}");
        assert!(!others.split_whitespace().any(includes), "{patterns:?}");
    }
    for bad in ["", "!", "main,dev", "main dev", "v[12]", "^main", &"x".repeat(256)] {
        assert!(check(bad).is_err(), "{bad}");
    }
}
