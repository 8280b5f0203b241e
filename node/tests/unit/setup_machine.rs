//! The name and the address of a new node.

use node::internals::setup_machine::{node_name, parse_host};

#[test]
fn host_names_and_addresses_are_taken_as_people_write_them() {
    let names =
        ["Build_01.example.com", "(none)", "..."].map(|host| node_name(host).map(|name| name.to_string()));
    assert_eq!(names, [Some("build-01".to_owned()), Some("none".to_owned()), None]);
    assert_eq!(
        ["fd00::1", "[fd00::1]", "CI.example"].map(|text| parse_host(text).unwrap().to_string()),
        ["[fd00::1]", "[fd00::1]", "ci.example"]
    );

    assert_eq!(parse_host("0.0.0.0"), Err("expected an address that others can reach"));
    for text in ["a:7071", "http://a", ""] {
        assert_eq!(parse_host(text), Err("expected a host name or an IP address, without a port"), "{text}");
    }
}
