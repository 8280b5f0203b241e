//! The refs and paths of the repository that holds a committed working tree.

use client::internals::working_tree::{merge_refs, quote_path};

#[test]
fn conflicting_refs_keep_the_events_then_the_checkouts() {
    let known = "1 refs/heads/feature\n2 refs/heads/other/x\n3 refs/remotes/origin/HEAD\n4 refs/remotes/origin/feature/x\n\
                 5 refs/remotes/origin/main\n6 refs/remotes/origin/other\n7 refs/remotes/origin/far\n8 refs/tags/feature";
    let seen = |own: &[&str]| {
        let refs = merge_refs(known, own, "0");
        refs.iter().map(|(name, id)| format!("{id} {name}")).collect::<Vec<_>>()
    };
    let there = ["7 refs/heads/far", "1 refs/heads/feature", "0 refs/heads/main", "2 refs/heads/other/x"];
    assert_eq!(seen(&["refs/heads/main"]), [&there[..], &["8 refs/tags/feature"]].concat());
    let asked = [
        "7 refs/heads/far",
        "4 refs/heads/feature/x",
        "0 refs/heads/feature/y",
        "0 refs/heads/main",
        "2 refs/heads/other/x",
    ];
    let asked = [&asked[..], &["8 refs/tags/feature"]].concat();
    assert_eq!(seen(&["refs/heads/feature/y", "refs/heads/main"]), asked, "feature is in the way");
}

#[test]
fn a_directory_in_a_list_is_one_whatever_is_in_its_name() {
    assert_eq!(quote_path("/a:b/\"c\"\\d e"), r#""/a:b/\"c\"\\d e""#);
}
