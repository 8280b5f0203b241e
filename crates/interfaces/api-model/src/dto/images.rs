//! The runner images, as the API shows them.

use cluster_state::ClusterState;
use domain::{ImageKey, NodeId, RunnerImage, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An image that the cluster builds for its jobs.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ImageView {
    /// The label that the image is for. Elsewhere the image is named `troupe:NAME`.
    pub name: String,
    /// Architecture of the nodes that use it, such as `amd64`.
    pub arch: String,
    /// The pool whose workers have built it for themselves; null if peers build it, for all nodes.
    pub pool: Option<String>,
    /// The image that jobs get; null until a build has succeeded.
    pub built: Option<BuiltImageView>,
    /// The build that runs now, if any.
    pub build: Option<ImageBuildView>,
    /// Why the last build failed; null if it did not.
    pub failure: Option<ImageFailureView>,
}

/// The result of a build.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct BuiltImageView {
    /// The image's name in the Docker engines of the nodes.
    pub tag: String,
    /// Time when its build began.
    pub built_at: u64,
    /// Size in bytes, compressed.
    pub size: u64,
    /// The optional tools that could not be installed, each as `NAME: CAUSE`.
    pub missing: Vec<String>,
}

/// A build that runs now.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ImageBuildView {
    /// Name of the node that builds.
    pub node: String,
    /// Time when it began.
    pub started_at: u64,
    /// What it is doing.
    pub step: String,
}

/// A build that has failed.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ImageFailureView {
    /// Name of the node that tried.
    pub node: String,
    /// Time of the failure.
    pub at: u64,
    /// The cause.
    pub reason: String,
}

/// The answer to a request to build the images again.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ImagesRefreshed {
    /// Number of images that are now due.
    pub images: usize,
}

impl ImageView {
    #[must_use]
    pub fn from_state(state: &ClusterState, key: &ImageKey, image: &RunnerImage, now: Timestamp) -> Self {
        let name =
            |node: NodeId| state.last_name_of(node).map_or_else(|| node.to_string(), ToString::to_string);
        Self {
            name: key.name.to_string(),
            arch: key.arch.to_string(),
            pool: key.pool.clone(),
            built: image.built.as_ref().map(|built| BuiltImageView {
                tag: built.tag.clone(),
                built_at: built.built_at.0,
                size: built.blob.size,
                missing: built.missing.clone(),
            }),
            build: state.live_build(image, now).map(|build| ImageBuildView {
                node: name(build.node),
                started_at: build.started_at.0,
                step: build.step.clone(),
            }),
            failure: image.failure.as_ref().map(|failure| ImageFailureView {
                node: name(failure.node),
                at: failure.at.0,
                reason: failure.why.clone(),
            }),
        }
    }
}
