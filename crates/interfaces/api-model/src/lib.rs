//! The types and operations of the HTTP API. The crate `api` serves them, and `client` calls them. This crate
//! knows no server, so it builds for every system (docs/adr/0070).

pub mod declaration;
pub mod dto;
pub mod log_times;
pub mod operations;
pub mod page;
mod problem;
pub mod tokens;

pub use declaration::{Operation, Raw};
pub use problem::{Code, Problem};

/// Marks each answer over a plain connection on which the node takes no credentials.
pub const NEEDS_HTTPS_HEADER: &str = "x-troupe-needs-https";

/// A request with this header gets it back with the cluster's URLs, separated by spaces. The first is the one for links.
pub const URLS_HEADER: &str = "troupe-urls";

/// With this header and value, a request is refused if it would lift a protection.
pub const KEEP_HEADER: &str = "troupe-keep";
pub const KEEP_PROTECTIONS: &str = "protections";
