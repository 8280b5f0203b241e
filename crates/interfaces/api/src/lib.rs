//! The HTTP API: webhooks, `/v1` and health checks. Any node answers every request; changes go through the
//! store to the leader.

pub mod archive;
pub mod artifact_files;
pub mod auth;
mod call;
mod catch_up;
pub mod config;
mod context;
mod conversions;
mod endpoint;
pub mod health;
mod hook_memory;
#[doc(hidden)]
pub mod internals;
pub mod local_token;
pub mod logs;
mod migration;
mod openapi;
pub mod operations;
mod output;
pub mod page;
mod problem;
pub mod query;
pub mod request;
pub mod response;
mod routes;
mod routing;
mod services;
pub mod settings;
pub mod surviving;
pub mod test_results;

pub use api_model::URLS_HEADER;
pub use api_model::{KEEP_HEADER, KEEP_PROTECTIONS, NEEDS_HTTPS_HEADER, Operation, Raw, declaration, dto};
pub use catch_up::STALE_HEADER;
pub use clock::now;
pub use hook_memory::HookMemory;
pub use operations::hooks::{WEBHOOKS, hook_parser_permits};
pub use operations::runs::new_run;
pub use output::Output;
pub use problem::{Code, IntoProblem, OrProblem, Problem};
pub use response::Answer;
pub use routes::{route, run_operation};
pub use services::Api;
