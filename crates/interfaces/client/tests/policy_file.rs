//! Errors in a file with the queue's policy.

use client::internals::policy_file::{TomlFile, parse};

#[test]
fn invalid_setting_is_shown_with_its_line() {
    for (text, start) in [
        ("\naging_seconds = 0", "line 2: aging_seconds is 0"),
        ("[repos.\"acme/web\"]\n\nweight = 0", "line 3: repos.\"acme/web\".weight is 0"),
        ("[defaults]\nimage = \"a b\"", "line 2: defaults.image is \"a b\""),
        ("[groups.web]\nrepos = []", "line 2: groups.web.repos is empty"),
        ("\n[ad_hoc]\nmemory_mib = 512", "line 2: remove cpu_millis, memory_mib and image from ad_hoc"),
        ("[pools.Large]", "invalid pool \"Large\""),
    ] {
        let message = parse(&TomlFile::new(text)).unwrap_err();
        assert!(message.starts_with(start), "{message}");
    }
}
