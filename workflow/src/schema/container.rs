//! The schema of `container` and `services`.

use super::scopes::{CREDENTIALS, JOB, RUNNER};
use super::{Accepted, Definition, Mapping, NON_EMPTY, NON_EMPTY_LIST, Property, TEXT, may};

pub(crate) static CONTAINER: Definition =
    Definition::within(JOB, &[Accepted::Text, Accepted::Map(&Mapping::of(&KEYS))]);

pub(crate) static SERVICES: Definition =
    Definition::within(JOB, &[Accepted::Map(&Mapping::loose(&NON_EMPTY, &SERVICE))]);

static SERVICE: Definition = Definition::of(&[
    Accepted::NonEmpty,
    Accepted::Map(&Mapping::of(&[
        may("image", &NON_EMPTY),
        may("options", &TEXT),
        may("env", &ENV),
        may("ports", &NON_EMPTY_LIST),
        may("volumes", &NON_EMPTY_LIST),
        may("credentials", &LOGIN),
        may("entrypoint", &TEXT),
        may("command", &TEXT),
    ])),
]);

static KEYS: [Property; 6] = [
    may("image", &NON_EMPTY),
    may("options", &TEXT),
    may("env", &ENV),
    may("ports", &NON_EMPTY_LIST),
    may("volumes", &NON_EMPTY_LIST),
    may("credentials", &LOGIN),
];

static ENV: Definition = Definition::of(&[Accepted::Map(&Mapping::loose(
    &NON_EMPTY,
    &Definition::within(RUNNER, &[Accepted::Text]),
))]);

static LOGIN: Definition = Definition::within(
    CREDENTIALS,
    &[Accepted::Map(&Mapping::of(&[may("username", &NON_EMPTY), may("password", &NON_EMPTY)]))],
);
