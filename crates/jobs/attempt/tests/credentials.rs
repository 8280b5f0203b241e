//! The URLs to which a checkout sends its credentials.

use attempt::internals::credentials::{server_url, to_ssh_url};

#[test]
fn urls_lead_to_the_same_repository() {
    assert_eq!(server_url("https://h.example:8443/o/r.git"), "https://h.example:8443");
    assert_eq!(to_ssh_url("https://h.example:8443/o/r.git", ""), "git@h.example:o/r.git");
    assert_eq!(to_ssh_url("ssh://me@h.example/o/r", "x"), "ssh://me@h.example/o/r");
}
