//! The paths of a workspace.

use attempt::internals::workspace::{Workspace, folder_name};

#[test]
fn old_paths_are_respelled_and_odd_names_are_made_plain() {
    let workspace = Workspace {
        system: Default::default(),
        path: "/w/a/a".to_owned(),
        temp: "/w/_temp".to_owned(),
        github_folder: Some("a".to_owned()),
    };
    let paths = "/workspace\n !/workspace/b\n/workspaces\nworkspace/c";
    assert_eq!(workspace.translate_paths(paths), "/w/a/a\n!/w/a/a/b\n/workspaces\nworkspace/c");
    assert_eq!(workspace.translate_paths("/troupe/temp/a\n/troupe/temps"), "/w/_temp/a\n/troupe/temps");
    assert_eq!(["team/my.app", "team/..", "a:b"].map(folder_name), ["my.app", "repository", "a-b"]);
}
