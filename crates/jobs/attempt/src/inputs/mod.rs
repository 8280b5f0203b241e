//! What a job gets when it starts: containers, variables, secrets and tokens.

pub(crate) mod api_route;
pub(crate) mod compiler_caches;
pub(crate) mod containers;
pub(crate) mod error;
pub(crate) mod folders;
pub(crate) mod forge_tokens;
pub(crate) mod guard_settings;
mod head_checkout;
pub(crate) mod job;
pub(crate) mod listing;
pub(crate) mod mark_rules;
pub(crate) mod network;
pub(crate) mod notices;
pub(crate) mod plan;
mod setup;
pub(crate) mod tokens;
pub(crate) mod variables;
