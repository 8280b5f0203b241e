//! Deserializing a configuration gives the same values and errors as `Figment::extract`.

use std::collections::BTreeMap;

use figment::Figment;
use figment::providers::Serialized;
use node::internals::config_extract::extract;
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
struct Sample {
    port: u16,
    ports: Vec<u16>,
    format: Option<Format>,
    hosts: BTreeMap<String, Host>,
}

#[derive(Debug, PartialEq, Deserialize)]
enum Format {
    Text,
}

#[derive(Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
struct Host {
    port: u16,
}

/// Puts `changes` between two other sources. An error names a source by the line that has created it.
fn sources_with(changes: Value) -> Figment {
    let first =
        Serialized::defaults(json!({ "port": 1, "ports": [1], "hosts": { "a.test": { "port": 1 } } }));
    let second = Serialized::defaults(changes);
    let third = Serialized::defaults(json!({ "hosts": { "b.test": { "port": 2 } } }));

    Figment::from(first).merge(second).merge(third)
}

#[test]
fn values_are_those_of_figment() {
    let sources = sources_with(json!({ "port": 2, "format": "Text" }));

    assert_eq!(extract::<Sample>(&sources).unwrap(), sources.extract::<Sample>().unwrap());
}

#[test]
fn errors_name_the_same_key_and_source_as_those_of_figment() {
    for changes in [
        json!({ "prot": 1 }),
        json!({ "port": "one" }),
        json!({ "port": 70_000 }),
        json!({ "ports": [1, "two"] }),
        json!({ "format": "Yaml" }),
        json!({ "hosts": { "a.test": { "port": true } } }),
        json!({ "hosts": { "b.test": { "prot": 1 } } }),
        json!({ "hosts": { "c.test": {} } }),
        json!("no table"),
    ] {
        let sources = sources_with(changes);

        let expected = sources.extract::<Sample>().unwrap_err();
        let found = extract::<Sample>(&sources).unwrap_err();
        assert_eq!(found.to_string(), expected.to_string());
    }
}
