//! The schema of `container` and `services`.

use super::scopes::{CREDENTIALS, JOB, RUNNER};
use super::{Definition, Mapping, NON_EMPTY, NON_EMPTY_LIST, Property, TEXT, ValueType, optional};

pub(crate) static CONTAINER: Definition =
    Definition::with_scope(JOB, &[ValueType::Text, ValueType::Map(&Mapping::new(&KEYS))]);

pub(crate) static SERVICES: Definition =
    Definition::with_scope(JOB, &[ValueType::Map(&Mapping::with_any_keys(&NON_EMPTY, &SERVICE))]);

pub(crate) static SERVICE: Definition = Definition::new(&[
    ValueType::NonEmpty,
    ValueType::Map(&Mapping::new(&[
        optional("image", &NON_EMPTY),
        optional("options", &TEXT),
        optional("env", &ENV),
        optional("ports", &NON_EMPTY_LIST),
        optional("volumes", &NON_EMPTY_LIST),
        optional("credentials", &LOGIN),
        optional("entrypoint", &TEXT),
        optional("command", &TEXT),
    ])),
]);

static KEYS: [Property; 6] = [
    optional("image", &NON_EMPTY),
    optional("options", &TEXT),
    optional("env", &ENV),
    optional("ports", &NON_EMPTY_LIST),
    optional("volumes", &NON_EMPTY_LIST),
    optional("credentials", &LOGIN),
];

static ENV: Definition = Definition::new(&[ValueType::Map(&Mapping::with_any_keys(
    &NON_EMPTY,
    &Definition::with_scope(RUNNER, &[ValueType::Text]),
))]);

static LOGIN: Definition = Definition::with_scope(
    CREDENTIALS,
    &[ValueType::Map(&Mapping::new(&[optional("username", &NON_EMPTY), optional("password", &NON_EMPTY)]))],
);
