//! Calls the forges and identity providers that the cluster is connected to.

mod error;
mod forge_client;

pub use error::Error;
pub use forge_client::{ForgeClient, ForgeResponse};
