//! What a job asks of the images that an engine pulls or builds for it.

use std::path::Path;

use domain::{AttemptId, Resources};

/// Which local image may stand for a tag if its registry does not confirm it now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Freshness {
    /// None.
    Confirmed,
    /// While the registry is down, the one that it has confirmed within a day.
    Recent,
    /// Any image with that tag, also if the registry refuses this node.
    Any,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadyImage {
    /// The name to use from now on. It ends with a digest if the local tag is somebody else's, and is out of date.
    pub name: String,
    /// Says for the job's log why the registry has not confirmed the image.
    pub warning: Option<String>,
}

impl ReadyImage {
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), warning: None }
    }
}

/// The build of an image from a directory of this machine.
#[derive(Debug, Clone)]
pub struct ImageBuild<'a> {
    /// Its network rules apply to the build.
    pub attempt: AttemptId,
    /// Symlinks below it are not followed. No job may be able to replace a component of the path itself.
    pub directory: &'a Path,
    /// Relative to `directory`.
    pub dockerfile: &'a str,
    /// The limits of each step, where 0 means unlimited.
    pub resources: Resources,
    /// Applies to the base images.
    pub freshness: Freshness,
    pub layers: BuildLayers,
}

/// Whose `RUN` steps a build may reuse. They depend on the network, so builds share them only within a *scope*, which
/// has letters and digits. An image without such steps follows from its files and bases, and serves every build.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BuildLayers {
    /// Takes and leaves the images and layers of this scope.
    Shared(String),
    /// Takes only an image that the same attempt has built. Leaves it for the scope, if there is one.
    Fresh(Option<String>),
}
