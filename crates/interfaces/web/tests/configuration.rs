//! The settings of the nodes' files, as the page Configuration shows them.

use web::internals::configuration::describe_value;
use web::internals::manual::{describe_setting, read};

#[test]
fn settings_have_units_and_descriptions() {
    for (name, value, expected) in [
        ("artifacts.provenance_days", "730", "730 days"),
        ("queue.log_days", "7", "7 days"),
        ("caches.repository_mib", "0", "0"),
        ("actions.allowed", "", "none"),
        ("actions.commits_only", "true", "yes"),
    ] {
        assert_eq!(describe_value(name, value), expected);
    }

    let reference = read("reference/settings.md").unwrap();
    assert!(describe_setting(&reference, "artifacts.provenance_days").unwrap().starts_with("Days for which"));
}
