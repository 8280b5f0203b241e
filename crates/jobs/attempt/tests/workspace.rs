//! The paths of a workspace.

use attempt::internals::workspace::folder_name;

#[test]
fn odd_names_are_made_plain() {
    assert_eq!(["team/my.app", "team/..", "a:b"].map(folder_name), ["my.app", "repository", "a-b"]);
}
