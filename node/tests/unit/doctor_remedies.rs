//! The remedies that `troupe doctor` gives for the errors of other programs.

use node::internals::doctor_remedies::{for_container, for_pull};

#[test]
fn cause_wins_over_the_program_that_reports_it() {
    for (error, part) in [
        ("iptables failed: iptables: No chain/target/match by that name.", "restart Docker"),
        ("/bin/sh: 3: iptables-restore: not found", "install the package"),
        ("runc create failed: error setting rlimit type 7: operation not permitted", "default-ulimits"),
        ("runc create failed: exec: \"/troupe-init\": permission denied", "same path"),
    ] {
        assert!(for_container(error).contains(part), "{error}");
    }
    assert!(for_pull("proxyconnect tcp: dial tcp: lookup proxy: no such host").contains("own proxy"));
}
