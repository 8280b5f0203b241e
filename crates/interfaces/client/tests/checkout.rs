//! A checkout's name, and the paths of its workflow files.

use std::path::Path;

use client::internals::checkout::{check_workflow_path, repo_name};
use client::workflow_run::checkout::Error;

#[test]
fn a_repository_is_called_as_its_origin_ends() {
    let name = |origin: Option<&str>, top: &str| repo_name(origin, Path::new(top)).unwrap().to_string();
    for origin in [
        "https://forge.example/team/app.git",
        "git@forge.example:team/app",
        "ssh://git@forge.example:22/team/app/",
    ] {
        assert_eq!(name(Some(origin), "/x"), "team/app");
    }
    assert_eq!(name(None, "/home/me/my app"), "local/myapp");
    assert_eq!(name(Some("/"), "/home/me/-x"), "local/x");
}

#[test]
fn only_what_nodes_look_up_is_a_workflow() {
    let dir = tempfile::tempdir().unwrap();
    let at = |path: &str| check_workflow_path(dir.path(), path.to_owned());

    let refused = at(".github/workflows/ci.yml");
    assert!(matches!(refused, Err(Error::MisplacedWorkflow { existing: None, .. })), "{refused:?}");

    std::fs::create_dir_all(dir.path().join(".github/workflows")).unwrap();
    assert_eq!(at(".github/workflows/ci.yml").unwrap(), ".github/workflows/ci.yml");
    for path in ["ci.yml", ".github/workflows/deep/ci.yml", ".github/workflows/ci.txt"] {
        let refused = at(path);
        assert!(
            matches!(refused, Err(Error::MisplacedWorkflow { existing: Some(".github/workflows"), .. })),
            "{path}: {refused:?}"
        );
    }

    std::fs::create_dir_all(dir.path().join(".troupe/workflows")).unwrap();
    let shadowed = at(".github/workflows/ci.yml").unwrap_err().to_string();
    assert!(shadowed.contains("(here .troupe/workflows)"), "{shadowed}");
}
