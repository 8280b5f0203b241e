//! Records who builds each runner image, and the result (docs/adr/0052).

use cluster_state::ClusterState;
use domain::{
    Blob, BuiltImage, Digest, ImageBuild, ImageFailure, ImageKey, NodeId, Refusal, Reply, Right, RunnerImage,
    Subject, invalid, limits, not_found, wrong_state,
};
use serde::{Deserialize, Serialize};

use super::copies::use_blob;
use super::{ApplyCommand, ApplyContext, ApplyResult, truncate_reason};
use crate::Authority;

/// Bounds what the workers of one pool can add to the state.
const MAX_IMAGES_PER_POOL: usize = 16;

/// Reports on a node's build of a runner image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportImage {
    pub node: NodeId,
    pub image: ImageKey,
    pub report: ImageReport,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ImageReport {
    /// Claims the build, or renews the claim. Refused while another node has it.
    Building {
        step: String,
        /// The blob of the image that the node knows. Refused if another node has built a newer one.
        replaces: Option<Digest>,
    },
    Built(BuiltImage),
    Failed {
        why: String,
    },
}

impl ReportImage {
    /// The most optional tools that a report may name as missing.
    pub const MAX_MISSING: usize = 64;

    /// Returns the blob of a finished build.
    #[must_use]
    pub fn blob(&self) -> Option<Blob> {
        if let ImageReport::Built(built) = &self.report { Some(built.blob) } else { None }
    }

    fn check(&self, state: &ClusterState) -> Result<(), Refusal> {
        if !state.nodes.contains(&self.node) {
            return Err(not_found("node", self.node));
        }
        let pool = &self.image.pool;
        if *pool != state.image_pool_of(self.node) {
            return Err(invalid("image", "a worker builds only for its own pool, and a peer for none"));
        }
        let mut names = vec![&*self.image.name, &*self.image.arch];
        if let ImageReport::Built(built) = &self.report {
            names.extend([&*built.tag, &*built.recipe, &*built.version]);
        }
        let is_name = |name: &&str| name.len() <= limits::MAX_NAME_BYTES && !name.contains(char::is_control);
        if !names.iter().all(is_name) {
            return Err(invalid("image", "a name is too long or has control characters"));
        }
        let of_pool = state.runner_images.iter().filter(|(key, _)| key.pool == *pool && **key != self.image);
        if pool.is_some() && of_pool.count() >= MAX_IMAGES_PER_POOL {
            return Err(invalid("image", format!("a pool can have at most {MAX_IMAGES_PER_POOL} images")));
        }
        Ok(())
    }
}

impl ApplyCommand for ReportImage {
    fn authority(&self) -> Authority {
        Authority::Node(self.node)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let state = &mut *context.state;
        self.check(state)?;
        let now = state.now;
        let node = self.node;
        let mut image = state.runner_images.get(&self.image).cloned().unwrap_or_default();
        let refused = |present: &str| wrong_state(format!("image {}", self.image), present, "this report");
        let own_build = image.build.clone().filter(|build| build.node == node);
        match &self.report {
            ImageReport::Building { step, replaces } => {
                if state.live_build(&image, now).is_some_and(|build| build.node != node) {
                    return Err(refused("being built by another node"));
                }
                if *replaces != image.built.as_ref().map(|built| built.blob.digest) {
                    return Err(refused("built already"));
                }
                let continued = own_build.filter(|_| state.live_build(&image, now).is_some());
                let started_at = continued.map_or(now, |build| build.started_at);
                let step = truncate_reason(step).to_string();
                image.build = Some(ImageBuild { node, started_at, reported_at: now, step });
            }
            // A proposal whose answer was lost is repeated.
            ImageReport::Built(built)
                if image.built.as_ref().is_some_and(|known| known.blob == built.blob)
                    && own_build.is_none() => {}
            _ if own_build.is_none() => return Err(refused("not being built by this node")),
            ImageReport::Built(built) => {
                let missing = built.missing.iter().take(Self::MAX_MISSING);
                let missing = missing.map(|line| truncate_reason(line).to_string()).collect();
                use_blob(state, built.blob, node);
                image.built.iter().for_each(|old| state.release_blob(old.blob));
                // A time in the future would put off every refresh.
                let built_at = built.built_at.min(now);
                image = RunnerImage {
                    built: Some(BuiltImage { missing, built_at, ..built.clone() }),
                    ..RunnerImage::default()
                };
                let ImageKey { name, arch, pool } = &self.image;
                if pool.is_none() {
                    remove_runner_images(state, |key| {
                        key.pool.is_some() && key.name == *name && key.arch == *arch
                    });
                }
            }
            ImageReport::Failed { why } => {
                image.build = None;
                image.failure = Some(ImageFailure { node, at: now, why: truncate_reason(why).to_string() });
            }
        }
        state.runner_images.insert(self.image.clone(), image);
        Ok(Reply::Done)
    }
}

/// Asks for all runner images to be built again, and forgets failed builds. Jobs keep the old images until then.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefreshImages;

impl ApplyCommand for RefreshImages {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Cluster)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let state = &mut *context.state;
        for (key, image) in state.runner_images.clone().iter() {
            let asked = RunnerImage { failure: None, refresh_asked_at: Some(state.now), ..image.clone() };
            state.runner_images.insert(key.clone(), asked);
        }
        Ok(Reply::Done)
    }
}

pub(super) fn remove_runner_images(state: &mut ClusterState, is_removed: impl Fn(&ImageKey) -> bool) {
    for (key, image) in state.runner_images.clone().iter().filter(|(key, _)| is_removed(key)) {
        state.runner_images.remove(key);
        image.built.iter().for_each(|built| state.release_blob(built.blob));
    }
}
