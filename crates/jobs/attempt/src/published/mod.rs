//! Actions of other repositories, and the Node.js that runs them.

pub(crate) mod copies;
pub mod error;
pub(crate) mod lookup;
mod own;
pub mod provider;
