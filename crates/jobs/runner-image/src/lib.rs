//! The runner images: those that jobs get if they name none (docs/adr/0052).
//!
//! One node builds an image from the definition that the binary carries, and stores it as a blob. The other nodes
//! of its architecture load it from there.

mod build;
mod comparison;
mod error;
mod images;
mod keeper;
mod output;
mod recipe;
mod schedule;
mod settings;
mod transfer;

pub use containers::RUNNER_IMAGE_PREFIX as NAME_PREFIX;
pub use error::Error;
pub use images::{ImageServices, RunnerImages};
pub use recipe::ImageTag;
pub use settings::{DEFAULT_NAME, Settings};
