//! What a job gets when it starts: containers, variables, secrets and tokens.

pub(crate) mod api_route;
pub mod containers;
pub mod error;
pub mod folders;
pub(crate) mod forge_tokens;
pub mod guard_settings;
mod head_checkout;
pub mod job;
pub mod listing;
pub(crate) mod mark_rules;
pub(crate) mod network;
pub(crate) mod notices;
pub mod plan;
pub(crate) mod rights;
mod setup;
pub mod tokens;
pub(crate) mod variables;
