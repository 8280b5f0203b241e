//! Reading the lists of Node.js releases.

use attempt::internals::nodejs_lists::{find_archive, newest_version};

#[test]
fn only_the_archive_of_this_platform_and_version_is_found() {
    let list = "\
        01  node-v24.1.0-headers.tar.gz\n\
        02  node-v24.1.0-linux-x64-musl.tar.gz\n\
        03  node-v24.1.0-linux-x64.tar.xz\n\
        04  node-v24.1.0-linux-x64.tar.gz\n\
        05  node-v24.1.0.tar.gz\n";
    assert_eq!(find_archive(list, 24, "linux-x64"), Some(("v24.1.0", "04")));
    assert_eq!(find_archive(list, 24, "linux-x64-musl"), Some(("v24.1.0", "02")));
    assert_eq!(find_archive(list, 24, "linux-arm64"), None);
    assert_eq!(find_archive(list, 2, "linux-x64"), None);
}

#[test]
fn a_version_that_was_not_built_for_this_platform_is_passed_over() {
    let index = "\
        version\tdate\tfiles\tnpm\n\
        v25.0.0\t2025-10-15\theaders,linux-x64-musl\t11\n\
        v24.2.0\t2025-06-09\theaders,linux-x64-musl-debug\t11\n\
        v24.1.0\t2025-05-21\theaders,linux-x64-musl\t11\n\
        v24.0.0\t2025-05-06\theaders,linux-x64-musl\t11\n";
    assert_eq!(newest_version(index, 24, "linux-x64-musl"), Some("v24.1.0"));
    assert_eq!(newest_version(index, 24, "linux-arm64-musl"), None);
}
