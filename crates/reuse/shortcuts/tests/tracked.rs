//! Which changes of tracked files make a snapshot stale.

use std::path::{Path, PathBuf};

use git::{Listing, TrackedKind};
use job_protocol::trace::Access;
use shortcuts::setup::error::Obstacle;
use shortcuts::setup::tracked::TrackedInputs;

/// Each entry is `PATH=ID`. A path that ends with `/` is a directory, one with `@` a link, one with `+` a submodule.
fn listing(entries: &str) -> Listing {
    let entry = |text: &str| {
        let (path, id) = text.split_once('=').unwrap();
        let kind = match path.chars().last() {
            Some('/') => TrackedKind::Directory,
            Some('@') => TrackedKind::Symlink,
            Some('+') => TrackedKind::Submodule,
            _ => TrackedKind::File,
        };
        (PathBuf::from(path.trim_end_matches(['/', '@', '+'])), (kind, id.to_owned()))
    };
    entries.split_whitespace().map(entry).collect()
}

const BEFORE: &str = "lock=1 src/=1 src/a=1 src/deep/=1 src/deep/b=1 vendor+=1 link@=1";

fn compare(inputs: &TrackedInputs, changes: &str) -> String {
    inputs
        .check_same(&listing(&format!("{BEFORE} {changes}")))
        .err()
        .map(|found| found.to_string())
        .unwrap_or_default()
}

fn inputs() -> TrackedInputs {
    TrackedInputs::new("/w".to_owned(), "app".to_owned(), &listing(BEFORE))
}

#[test]
fn only_what_was_used_matters() {
    use Access::{Listed, Read, Searched, Seen, TrackedNames};
    for (access, path, unrelated, related, why) in [
        (Read, "app/lock", "src/a=2", "lock=2", "lock has changed"),
        (Seen, "app/lock", "lock=2", "lock/=2", "lock has changed"),
        (Seen, "app/shrinkwrap", "other=1", "shrinkwrap=1", "shrinkwrap is new"),
        (Read, "app/src/out/x/y", "src/a=2 src/=2", "src/out/=1", "src/out is new"),
        (Listed, "app/src", "src/a=2 src/deep/c=1", "src/c=1", "files were added or removed in src"),
        (Searched, "app/src", "src/a=2", "src/c=1", "files were added or removed in src"),
        (TrackedNames, "", "src/a=2", "src/deep/.c=1", "other files match **"),
        (Listed, "app", "src/c=1", "c=1", "files were added or removed in the repository"),
        (Read, "app/src", "lock=2", "src/=2", "src has changed"),
        (Seen, "app/vendor/x", "lock=2", "vendor+=2", "vendor has changed"),
        (Read, "", "", "src/=2", "the repository has changed"),
        (Read, "beside/lock", "lock=2", "src/.gitattributes=1", ".gitattributes has changed"),
    ] {
        let mut inputs = inputs();
        inputs.add_access(access, Path::new(path), &listing(BEFORE)).unwrap();
        assert_eq!(
            (compare(&inputs, unrelated).as_str(), compare(&inputs, related).as_str()),
            ("", why),
            "{path}"
        );
    }
}

#[test]
fn repository_may_be_searched_but_not_read() {
    let add = |access, path: &str| inputs().add_access(access, Path::new(path), &listing(BEFORE));
    assert_eq!(add(Access::Seen, "app/.git"), Ok(()));
    assert_eq!(add(Access::Read, "app/.git/HEAD"), Err(Obstacle::ReadsGit(".git/HEAD".into())));
    assert_eq!(add(Access::Read, "app/.git/hooks/pre-commit"), Ok(()));
    assert_eq!(add(Access::Listed, "app/.git/refs"), Ok(()));
}

#[test]
fn hashed_files_are_inputs() {
    let mut by_name = inputs();
    let mut through_link = inputs();
    by_name.add_hash(&["**/lock".to_owned()], &listing(BEFORE));
    assert_eq!(compare(&by_name, "src/a=2 src/c=1"), "");
    assert_eq!(compare(&by_name, "lock=2"), "lock has changed");
    assert_eq!(compare(&by_name, "src/lock=1"), "other files match **/lock");
    through_link.add_hash(&["/w/app/link".to_owned()], &listing(BEFORE));
    assert_eq!(compare(&through_link, "lock=2"), "the repository has changed");
}
