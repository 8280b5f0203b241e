//! What an engine does for the runner images, which Troupe builds from its own definition.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;

use super::Error;
use super::sidecar::Bytestream;

/// The repository of all runner images. No registry can have this host name, so no pull can replace one.
pub const REPOSITORY: &str = "troupe.invalid/runner";

/// The user and group ids of `runner`, the user of these images.
pub const RUNNER_IDS: (u32, u32) = (1001, 1001);

/// A build that is trusted: it has the host's network, and no limits. No workflow may choose any of it.
#[derive(Debug)]
pub struct Build {
    pub tag: String,
    /// A local image. The Dockerfile gets it as the argument `BASE`.
    pub base: String,
    /// A tar archive with a `Dockerfile`.
    pub context: Vec<u8>,
    pub arguments: BTreeMap<String, String>,
}

pub trait ImageBuilder: Send + Sync {
    /// Pulls an image, or a newer one with this tag. Returns its id.
    fn pull_base<'a>(&'a self, image: &'a str) -> BoxFuture<'a, Result<String, Error>>;

    /// Builds every step anew. Fails with [`Error::Refused`] if a step fails. Dropping the future aborts the build.
    fn build<'a>(
        &'a self,
        build: Build,
        output: &'a (dyn Fn(&str) + Sync),
    ) -> BoxFuture<'a, Result<(), Error>>;

    /// Lists the tags in [`REPOSITORY`].
    fn tags(&self) -> BoxFuture<'_, Result<Vec<String>, Error>>;

    /// Returns whether the engine has the image, which then counts as used.
    fn has<'a>(&'a self, tag: &'a str) -> BoxFuture<'a, Result<bool, Error>>;

    /// Returns a small text file of an image, or None if the image lacks it.
    fn read_file<'a>(&'a self, tag: &'a str, path: &'a str) -> BoxFuture<'a, Result<Option<String>, Error>>;

    /// Streams an image as `docker save` does.
    fn save(&self, tag: &str) -> Result<Bytestream, Error>;

    /// Loads what [`Self::save`] has written. Fails unless the engine then has `tag`.
    fn load<'a>(
        &'a self,
        tag: &'a str,
        archive: BoxStream<'static, std::io::Result<Bytes>>,
    ) -> BoxFuture<'a, Result<(), Error>>;

    fn remove_unless_used<'a>(&'a self, tag: &'a str) -> BoxFuture<'a, ()>;
}
