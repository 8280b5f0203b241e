//! Finding workflows that run twice for one commit.

use client::internals::lint::find_twin_trigger;

#[test]
fn twins_need_a_push_to_any_branch_and_the_commits_of_pull_requests() {
    for (on, expected) in [
        ("[push, pull_request]", true),
        ("{push: {branches: ['**']}, pull_request: {types: [synchronize]}}", true),
        ("{push: {branches-ignore: [docs]}, pull_request: {}}", true),
        ("{push: {branches: [main]}, pull_request: {}}", false),
        ("{push: {tags: [v1]}, pull_request: {}}", false),
        ("{push: {}, pull_request: {types: [closed]}}", false),
        ("push", false),
    ] {
        let text = format!("on: {on}\njobs:\n  a: {{runs-on: linux, steps: [run: make]}}");
        let workflow = workflow::Dialect::GitHub.read(text.as_bytes()).0.unwrap();
        assert_eq!(find_twin_trigger(&workflow).is_some(), expected, "{on}");
    }
}
