//! What an engine can prepare before a job needs it: images of snapshots, containers that wait for a job, and the
//! images of a job's own engine.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;

use super::sidecar::Bytestream;
use super::{ContainerId, ContainerRole, ContainerSpec, Error, FirstProcess};

/// What an ended container has changed in its image. Paths are relative to its root.
pub struct ContainerChanges {
    pub image_id: String,
    pub added: HashSet<PathBuf>,
    /// Added or modified.
    pub changed: HashSet<PathBuf>,
    pub removed: Vec<PathBuf>,
    /// Where the image has asked for volumes. Changes there are not listed.
    pub volumes: Vec<String>,
    /// A tar archive with the changed files, and maybe others.
    pub export: Bytestream,
}

pub(crate) const SNAPSHOT_IMAGE_PREFIX: &str = "troupe.invalid/snapshot:";

/// Returns the name of the image for a snapshot's files. No job can name such an image.
#[must_use]
pub fn snapshot_image(digest: &[u8; 32], base_id: &str) -> String {
    format!("{SNAPSHOT_IMAGE_PREFIX}{}-{:.32}", hex::encode(digest), base_id.trim_start_matches("sha256:"))
}

pub trait PreparingEngine: Send + Sync {
    /// Returns the user of the jobs that name none. None stands for the image's user.
    fn default_user(&self) -> Option<&str>;

    /// `upper_layer` is the directory with the container's changes, for an engine that does not name it.
    fn changes<'a>(
        &'a self,
        id: &'a ContainerId,
        upper_layer: Option<&'a Path>,
    ) -> BoxFuture<'a, Result<ContainerChanges, Error>>;

    /// Creates the image `name` from the image with the id `base` and a snapshot's layer, unless it exists.
    fn add_layer<'a>(
        &'a self,
        name: &'a str,
        base: &'a str,
        layer: BoxStream<'static, std::io::Result<Bytes>>,
    ) -> BoxFuture<'a, Result<(), Error>>;

    /// Starts a container whose init waits for a job. Ignores the spec's attempt, fence, lease and variables.
    /// [`crate::ContainerEngine::list`] leaves the container out until it is claimed.
    fn start_warm(&self, spec: ContainerSpec) -> BoxFuture<'_, Result<ContainerId, Error>>;

    /// Returns None if the container does not run, or if this process cannot see those of the engine.
    fn first_process<'a>(&'a self, id: &'a ContainerId) -> BoxFuture<'a, Option<FirstProcess>>;

    /// Makes a warm container that of the spec's attempt, also for a node that restarts. After an error, the caller must
    /// remove the container.
    fn claim<'a>(&'a self, id: &'a ContainerId, spec: &'a ContainerSpec) -> BoxFuture<'a, Result<(), Error>>;

    /// Lists this node's warm containers that no attempt has claimed.
    fn unclaimed(&self) -> BoxFuture<'_, Result<Vec<ContainerId>, Error>>;

    /// Removes the container that sets the firewall rules, if the node's stop has interrupted that.
    fn remove_firewall_helper(&self) -> BoxFuture<'_, Result<(), Error>>;

    /// Lists the tags that a job's own engine has pulled from a registry.
    fn pulled_images<'a>(&'a self, engine: &'a ContainerId) -> BoxFuture<'a, Result<Vec<String>, Error>>;

    /// Pulls a tag as a job's engine could without a login of its own. Returns the image's id, or None if the node has it
    /// only by other means.
    fn pull_for_job_engine<'a>(&'a self, image: &'a str) -> BoxFuture<'a, Result<Option<String>, Error>>;

    /// Returns whether a job's rootful engine has Docker's classic image store. Only that one takes a loaded layer for the
    /// registry's. containerd's store downloads it again, or has an image that it cannot save or push (moby#49784).
    fn has_classic_store<'a>(&'a self, engine: &'a ContainerId) -> BoxFuture<'a, Result<bool, Error>>;

    /// Copies the local images with these ids into a job's own engine. They have no names there.
    fn load_images<'a>(
        &'a self,
        engine: &'a ContainerId,
        role: &'a ContainerRole,
        ids: &'a [String],
    ) -> BoxFuture<'a, Result<(), Error>>;
}
