//! Finding the file of a failed test in its repository.

use api::internals::logs::path_in_repository;

#[test]
fn test_file_is_found_from_its_directory_or_the_workspace() {
    for (directory, file, expected) in [
        (Some(""), "tests/a.py", Some("tests/a.py")),
        (Some("pkg/"), "tests/a.py", Some("pkg/tests/a.py")),
        (None, "/home/runner/work/shop/shop/web/a.js", Some("web/a.js")),
        (Some("web"), "a.js", None),
        (Some("${{ matrix.dir }}"), "tests/a.py", None),
    ] {
        assert_eq!(path_in_repository(directory, file).as_deref(), expected);
    }
}
