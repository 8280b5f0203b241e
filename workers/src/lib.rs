//! The links between workers and peers (docs/adr/0049). A worker has an [`Uplink`], and each peer a [`Hub`].
//!
//! A hub trusts nothing that a worker sends, except the id in its certificate.

mod hub;
pub mod protocol;
pub mod requests;
mod uplink;
pub mod view;

pub use hub::{Hub, HubParts, ServeHttp};
pub use uplink::{LinkStatus, LocalServices, Uplink};
