//! The number of HTTP connections that fits the limit on open files.

use node::internals::open_files::max_connections;

#[test]
fn files_are_reserved_for_other_uses() {
    let room =
        [None, Some(1 << 20), Some(9216), Some(1024), Some(256)].map(|files| max_connections(files, 0));
    assert_eq!(room, [usize::MAX, (1 << 20) - 1024, 8192, 512, 128]);
    assert_eq!(max_connections(Some(9216), 4), 6144);
}
