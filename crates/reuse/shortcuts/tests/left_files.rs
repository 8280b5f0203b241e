//! What only the files of a set-up's workspace show.

use serde_json::{Value, json};
use shortcuts::setup::left_files::{lost_optional_package, names_exact_toolchain};

#[test]
fn toolchain_file_must_name_one_release() {
    for (channel, is_exact) in
        [("1.80.0", true), ("nightly-2025-01-02", true), ("1.80", false), ("nightly", false)]
    {
        for text in [format!("{channel}\n"), format!("[toolchain]\nchannel = \"{channel}\" # not 1.2.3\n")] {
            assert_eq!(names_exact_toolchain(&text), is_exact, "{text}");
        }
    }
}

#[test]
fn optional_package_is_lost_only_if_it_fits_the_platform() {
    let optional = json!({ "mac": "1", "glibc": "1", "musl": "1", "any": "1" });
    let lock = json!({ "packages": {
        "": {},
        "node_modules/tool": { "optionalDependencies": optional },
        "node_modules/mac": { "os": ["darwin"] },
        "node_modules/glibc": { "os": ["linux"], "libc": ["glibc"] },
        "node_modules/musl": { "os": "linux", "libc": ["musl"] },
        "node_modules/tool/node_modules/any": { "os": ["!win32"] },
    }});

    for (names, lost) in [
        ("", None),
        ("tool glibc tool/node_modules/any", None),
        ("tool glibc", Some("node_modules/tool/node_modules/any")),
        ("tool tool/node_modules/any", Some("node_modules/glibc")),
    ] {
        let packages: Value =
            names.split_whitespace().map(|name| (format!("node_modules/{name}"), json!({}))).collect();
        let installed = json!({ "packages": packages });
        assert_eq!(
            lost_optional_package(&lock.to_string(), &installed.to_string()).as_deref(),
            lost,
            "{names}"
        );
    }
}
