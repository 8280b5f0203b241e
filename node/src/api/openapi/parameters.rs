//! Parameters in paths, and parameters that several operations share.
//!
//! Must not depend on the operations that use them.

use super::operation::{Parameter, Values};
use crate::api::dto::names::{JOB_KEY, REPO_NAME, RULE_NAME, RUN_KEY, ULID};
use crate::api::page;

pub(super) const RUN: &str = "01J9ZC3V5W6X7Y8Z9A0B1C2D3E";
pub(super) const JOB: &str = "01J9ZC3V5W6X7Y8Z9A0B1C2D3E.0";
pub(super) const NODE: Values =
    Values::Text { pattern: "^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$", example: "node-1" };

pub(super) const IDEMPOTENCY_KEY: Parameter = Parameter {
    name: "Idempotency-Key",
    about: "1 to 200 visible characters. If the same token sends the same request with the same key again \
            within 24 hours, the answer is what the first request created. A different request with that \
            key is answered with 409.",
    values: Values::Text { pattern: "^[ -~]{1,200}$", example: "nightly-2026-01-31" },
};

/// The names in paths.
pub(super) const OF_PATHS: &[Parameter] = &[
    Parameter {
        name: "repo",
        about: "Name of the repository: one to four parts separated by `/`, at most 200 characters. The `/` \
                may be written as it is or as `%2F`. A name needs `%2F` if its last part is `caches`, \
                `dispatch`, `events`, `secrets`, `variables` or `environments`, or if the part before the \
                last is one of the last three.",
        values: Values::Text { pattern: REPO_NAME, example: "team/app" },
    },
    Parameter {
        name: "delivery",
        about: "ID of the delivery.",
        values: Values::Text { pattern: ULID, example: RUN },
    },
    Parameter {
        name: "run",
        about: "ID of the run, or the number that its jobs see as `github.run_id`. That names its latest rerun.",
        values: Values::Text { pattern: RUN_KEY, example: RUN },
    },
    Parameter {
        name: "job",
        about: "ID of the job: `RUN.INDEX`.",
        values: Values::Text { pattern: JOB_KEY, example: JOB },
    },
    Parameter {
        name: "number",
        about: "Number of the attempt within its job, from 1.",
        values: Values::Integer { min: 0, max: u16::MAX as u64, default: None },
    },
    Parameter {
        name: "path",
        about: "Path of the file in its artifact. Each `/` may be written as it is or as `%2F`.",
        values: Values::Text { pattern: "^.+$", example: "target/report.txt" },
    },
    Parameter { name: "node", about: "Name or ID of the node.", values: NODE },
    Parameter { name: "member", about: "Name or ID of the member.", values: NODE },
    Parameter {
        name: "secret",
        about: "Name of the secret: 1 to 255 upper-case letters, digits and `_`. It must not begin with a \
                digit or with `GITHUB_`, except for `GITHUB_TOKEN`.",
        values: Values::Text { pattern: "^[A-Z_][A-Z0-9_]*$", example: "DEPLOY_TOKEN" },
    },
    Parameter {
        name: "variable",
        about: "Name of the variable. The rules are those for names of secrets.",
        values: Values::Text { pattern: "^[A-Z_][A-Z0-9_]*$", example: "TEAM" },
    },
    Parameter {
        name: "environment",
        about: "Name of the environment: 1 to 255 bytes without control characters. Upper and lower case \
                are the same.",
        values: Values::Text { pattern: "^.+$", example: "production" },
    },
    Parameter {
        name: "name",
        about: "Name of the notification rule.",
        values: Values::Text { pattern: RULE_NAME, example: "nightly" },
    },
    Parameter {
        name: "token",
        about: "ID of the token.",
        values: Values::Text { pattern: ULID, example: RUN },
    },
];

/// Names in paths that can span several segments.
pub(super) const MULTI_SEGMENT: [&str; 2] = ["repo", "path"];

pub(super) const LIMIT: Parameter = Parameter {
    name: "limit",
    about: "Maximum number of entries in the page.",
    values: Values::Integer { min: 1, max: page::MAX as u64, default: Some(page::DEFAULT as u64) },
};

/// The cursor of a list whose ids match this pattern.
pub(super) const fn cursor(pattern: &'static str, example: &'static str) -> Parameter {
    Parameter {
        name: "cursor",
        about: "Value of `next` in the previous page.",
        values: Values::Text { pattern, example },
    }
}

pub(super) const RUN_CURSOR: Parameter = cursor(ULID, RUN);
pub(super) const JOB_CURSOR: Parameter = cursor(JOB_KEY, JOB);
pub(super) const REPO_CURSOR: Parameter = cursor(REPO_NAME, "team/app");
