//! The permissions that a job's workflow file states.

use std::collections::BTreeMap;

use cluster_state::internals::parse_permissions;
use domain::IDENTITY_PERMISSION;

#[test]
fn only_the_key_permissions_states_permissions() {
    assert_eq!(parse_permissions(""), None);
    assert_eq!(parse_permissions(r#"{"matrix":{"id-token":"write"}}"#), None);
    assert_eq!(parse_permissions(r#"{"permissions":{}}"#), Some(BTreeMap::new()));
    let write = BTreeMap::from([(IDENTITY_PERMISSION.to_owned(), "write".to_owned())]);
    assert_eq!(parse_permissions(r#"{"matrix":{},"permissions":{"id-token":"write"}}"#), Some(write));
}
