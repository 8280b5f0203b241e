//! API operations on what a repository provides to its workflows or keeps for them: secrets, variables,
//! environments and caches.

use domain::Right;

use super::operation::{Access, Media, Operation, Parameter, Success, Values, of};
use super::parameters::{LIMIT, cursor};
use crate::api::dto::{
    CacheView, CachesRemoved, EnvironmentPut, EnvironmentRemoved, EnvironmentView, PutEnvironment, PutSecret,
    PutVariable, SecretNames, SecretPut, SecretRemoved, VariablePut, VariableRemoved, VariableView,
};
use crate::api::page::Page;
use crate::api::problem::Code;
use crate::api::{caches, environments, secrets, variables};

const TAG: &str = "repositories";

const CACHE_KEY: Parameter = Parameter {
    name: "key",
    about: "Select caches whose key begins with this text. Default: all.",
    values: Values::Text { pattern: "^.*$", example: "cargo-" },
};

const CACHE_SCOPE: Parameter = Parameter {
    name: "scope",
    about: "Select caches of this full ref. Default: all.",
    values: Values::Text { pattern: "^.*$", example: "refs/heads/main" },
};

const CACHE_CURSOR: Parameter = cursor(
    "^[0-9a-f]{64}:[^:]*:.*$",
    "0000000000000000000000000000000000000000000000000000000000000000:refs/heads/main:cargo-1",
);

const ENVIRONMENT: Parameter = Parameter {
    name: "environment",
    about: "Select the secrets of this environment, which only its jobs get. Default: those of the \
            repository.",
    values: Values::Text { pattern: "^.*$", example: "production" },
};

const OF_ENVIRONMENT: Parameter = Parameter {
    about: "Select the variables of this environment, which override those of the repository for its jobs. \
            Default: those of the repository.",
    ..ENVIRONMENT
};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation::get(
        "/v1/repos/{repo}/secrets",
        Access::Token(Right::Admin, |api, _, request| Box::pin(async move { secrets::list(api, request) })),
    )
    .named(TAG, "listSecrets", "List the names of a repository's secrets")
    .query(&[ENVIRONMENT])
    .answers(&[Success {
        status: 200,
        about: "The names. Values are never shown.",
        media: &[Media::Json(of::<SecretNames>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound]),
    Operation::put(
        "/v1/repos/{repo}/secrets/{secret}",
        Access::Token(Right::Admin, |api, caller, request| {
            Box::pin(async move { secrets::put(api, caller, request).await })
        }),
    )
    .named(TAG, "putSecret", "Store a secret for a repository's jobs, sealed")
    .query(&[ENVIRONMENT])
    .takes(&[Media::Json(of::<PutSecret>())])
    .answers(&[
        Success {
            status: 201,
            about: "The secret was stored.",
            media: &[Media::Json(of::<SecretPut>())],
            headers: &[],
        },
        Success {
            status: 200,
            about: "The secret existed and was replaced.",
            media: &[Media::Json(of::<SecretPut>())],
            headers: &[],
        },
    ])
    .fails(&[Code::NotFound, Code::Conflict]),
    Operation::delete(
        "/v1/repos/{repo}/secrets/{secret}",
        Access::Token(Right::Admin, |api, caller, request| {
            Box::pin(async move { secrets::remove(api, caller, request).await })
        }),
    )
    .named(TAG, "removeSecret", "Remove a secret")
    .query(&[ENVIRONMENT])
    .answers(&[Success {
        status: 200,
        about: "The secret was removed.",
        media: &[Media::Json(of::<SecretRemoved>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound]),
    Operation::get(
        "/v1/repos/{repo}/variables",
        Access::Token(Right::Read, |api, _, request| Box::pin(async move { variables::list(api, request) })),
    )
    .named(TAG, "listVariables", "List a repository's variables by name")
    .query(&[OF_ENVIRONMENT])
    .answers(&[Success {
        status: 200,
        about: "All variables; `next` is null.",
        media: &[Media::Json(of::<Page<VariableView>>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound]),
    Operation::put(
        "/v1/repos/{repo}/variables/{variable}",
        Access::Token(Right::Admin, |api, caller, request| {
            Box::pin(async move { variables::put(api, caller, request).await })
        }),
    )
    .named(TAG, "putVariable", "Store a variable for a repository's workflows")
    .query(&[OF_ENVIRONMENT])
    .takes(&[Media::Json(of::<PutVariable>())])
    .answers(&[
        Success {
            status: 201,
            about: "The variable was stored.",
            media: &[Media::Json(of::<VariablePut>())],
            headers: &[],
        },
        Success {
            status: 200,
            about: "The variable existed and was changed.",
            media: &[Media::Json(of::<VariablePut>())],
            headers: &[],
        },
    ])
    .fails(&[Code::NotFound, Code::Conflict]),
    Operation::delete(
        "/v1/repos/{repo}/variables/{variable}",
        Access::Token(Right::Admin, |api, caller, request| {
            Box::pin(async move { variables::remove(api, caller, request).await })
        }),
    )
    .named(TAG, "removeVariable", "Remove a variable")
    .query(&[OF_ENVIRONMENT])
    .answers(&[Success {
        status: 200,
        about: "The variable was removed.",
        media: &[Media::Json(of::<VariableRemoved>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound, Code::Conflict]),
    Operation::get(
        "/v1/repos/{repo}/environments",
        Access::Token(Right::Read, |api, _, request| {
            Box::pin(async move { environments::list(api, request) })
        }),
    )
    .named(TAG, "listEnvironments", "List a repository's environments by name")
    .answers(&[Success {
        status: 200,
        about: "All environments; `next` is null.",
        media: &[Media::Json(of::<Page<EnvironmentView>>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound]),
    Operation::put(
        "/v1/repos/{repo}/environments/{environment}",
        Access::Token(Right::Admin, |api, caller, request| {
            Box::pin(async move { environments::put(api, caller, request).await })
        }),
    )
    .named(TAG, "putEnvironment", "Register or change an environment of a repository")
    .takes(&[Media::Json(of::<PutEnvironment>())])
    .answers(&[
        Success {
            status: 201,
            about: "The environment was registered.",
            media: &[Media::Json(of::<EnvironmentPut>())],
            headers: &[],
        },
        Success {
            status: 200,
            about: "The environment existed and was changed.",
            media: &[Media::Json(of::<EnvironmentPut>())],
            headers: &[],
        },
    ])
    .fails(&[Code::NotFound, Code::Conflict]),
    Operation::delete(
        "/v1/repos/{repo}/environments/{environment}",
        Access::Token(Right::Admin, |api, caller, request| {
            Box::pin(async move { environments::remove(api, caller, request).await })
        }),
    )
    .named(TAG, "removeEnvironment", "Remove an environment and its secrets; jobs held for it start")
    .answers(&[Success {
        status: 200,
        about: "The environment was removed.",
        media: &[Media::Json(of::<EnvironmentRemoved>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound]),
    Operation::get(
        "/v1/repos/{repo}/caches",
        Access::Token(Right::Read, |api, _, request| Box::pin(async move { caches::list(api, request) })),
    )
    .named(TAG, "listCaches", "List the caches of a repository's jobs")
    .query(&[LIMIT, CACHE_CURSOR, CACHE_KEY, CACHE_SCOPE])
    .answers(&[Success {
        status: 200,
        about: "One page of caches, by scope and key.",
        media: &[Media::Json(of::<Page<CacheView>>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound]),
    Operation::delete(
        "/v1/repos/{repo}/caches",
        Access::Token(Right::Admin, |api, caller, request| {
            Box::pin(async move { caches::remove(api, caller, request).await })
        }),
    )
    .named(TAG, "removeCaches", "Remove caches of a repository's jobs")
    .query(&[CACHE_KEY, CACHE_SCOPE])
    .answers(&[Success {
        status: 200,
        about: "The caches were removed.",
        media: &[Media::Json(of::<CachesRemoved>())],
        headers: &[],
    }])
    .fails(&[Code::NotFound]),
];
