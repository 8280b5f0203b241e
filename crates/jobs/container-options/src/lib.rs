//! Parses the options, ports and volumes that workflows give to containers. It knows no engine, so
//! `troupe workflow lint` checks them on every system as a node does.

pub mod options;
mod port;
mod volume;

pub use port::ServicePort;
pub use volume::Volume;

/// What precedes a runner image's name wherever an image is named, as in `troupe:ubuntu-latest`.
pub const RUNNER_IMAGE_PREFIX: &str = "troupe:";

/// The job asks for something that Troupe does not allow or cannot parse.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot {action} in Troupe: {why}")]
pub struct NotAllowed {
    pub action: &'static str,
    pub why: String,
}
