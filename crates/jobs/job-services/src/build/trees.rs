//! Passes on the init's request for a tool or a kept directory, which the node can rename into the container.

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use domain::Blob;
use futures::future::BoxFuture;
use http::StatusCode;
use serde::Deserialize;

use super::BuildCache;
use super::catalog::Content;
use super::object_kind::ObjectKind;
use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Response};

/// After an error, the init unpacks or copies the tree itself.
pub type TreeSource = Box<dyn Fn(Tree, TreePlace) -> BoxFuture<'static, io::Result<()>> + Send + Sync>;

pub enum Tree {
    /// An object of the build cache.
    Directory { segment: Blob, range: Range<u64> },
    /// `TOOL/VERSION` in the job's volume.
    Tool(PathBuf),
}

/// The job chooses these paths of its container.
#[derive(Deserialize)]
pub struct TreePlace {
    /// The folder that gets the tree.
    pub draft: PathBuf,
    /// Where the init will move the tree.
    pub destination: PathBuf,
    /// The time for all of its files, in seconds since 1970.
    pub modified: Option<i64>,
    /// The rest of that time. Without it, files that pnpm links into the workspace could be older than the checkout.
    #[serde(default)]
    pub modified_nanos: u32,
}

#[derive(Deserialize)]
struct Body {
    object: Option<String>,
    tool: Option<PathBuf>,
    #[serde(flatten)]
    place: TreePlace,
}

/// Answers 404 only if the build cache lacks the object.
pub(super) async fn lend(cache: &Arc<BuildCache>, request: &mut Request) -> Result<Response, Error> {
    let job = &cache.job;
    let Body { object, tool, place } = request.json().await?;

    match (object, tool) {
        (Some(name), None) => {
            let key = ObjectKind::of(&name).key(job, cache.stamp.get(), &name);
            let hit = cache.find(key).await.ok_or(Error::NotFound(name))?;
            let Content::Stored(segment) = hit.content else { return Err(Error::Busy) };
            cache.record_material(segment).await?;

            let range = hit.object.offset..hit.object.offset + hit.object.size;
            (job.trees)(Tree::Directory { segment, range }, place).await?;
            cache.count_hit(&hit);
        }
        (None, Some(tool)) => (job.trees)(Tree::Tool(tool), place).await?,
        _ => return Err(Error::Invalid("name either an object or a tool".to_owned())),
    }
    Ok(response::empty(StatusCode::OK))
}
