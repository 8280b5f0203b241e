//! Gives jobs their runner images. A job only waits: a [`Keeper`] does the work, so that it outlives a cancel.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::ClusterState;
use containers::ContainerEngine;
use domain::Labels;
use futures::future::join_all;
use replication::ClusterStorage;

use crate::keeper::Keeper;
use crate::recipe::Recipe;
use crate::settings::{DEFAULT_NAME, Settings, name_for_labels};
use crate::{Error, NAME_PREFIX};

/// What a node needs to keep its runner images.
pub struct ImageServices {
    pub settings: Settings,
    /// The node's attribute `arch`.
    pub arch: Arc<str>,
    /// The `UID:GID` that jobs must run as, if the node names one.
    pub owner: Option<String>,
    /// False for a node that ends with its run. It stores nothing in its cluster, and finds the images of earlier
    /// runs in Docker.
    pub is_shared: bool,
    pub executor: Arc<dyn ContainerEngine>,
    pub storage: ClusterStorage,
}

pub struct RunnerImages {
    keepers: BTreeMap<String, Keeper>,
}

impl RunnerImages {
    #[must_use]
    pub fn new(services: ImageServices) -> Self {
        let services = Arc::new(services);
        let keeper = |(name, variant): (String, _)| {
            let recipe = Recipe::new(variant, &services.settings);
            (name.clone(), Keeper::new(Arc::clone(&services), name.into(), recipe))
        };
        Self { keepers: services.settings.variants().into_iter().map(keeper).collect() }
    }

    /// Returns the image for a job with these labels, such as `troupe:ubuntu-latest`.
    #[must_use]
    pub fn image_for_labels(&self, labels: &Labels) -> String {
        format!("{NAME_PREFIX}{}", name_for_labels(labels, |name| self.keepers.contains_key(name)))
    }

    /// Returns whether `image` names a runner image.
    #[must_use]
    pub fn knows(&self, image: &str) -> bool {
        self.keeper(image).is_some()
    }

    fn keeper(&self, image: &str) -> Option<&Keeper> {
        let name = image.strip_prefix(NAME_PREFIX)?;
        // As among labels, a release of Ubuntu without a base of its own gets the default image.
        self.keepers
            .get(name)
            .or_else(|| self.keepers.get(DEFAULT_NAME).filter(|_| name.starts_with("ubuntu-")))
    }

    /// Waits until this node has the runner image `image`, and returns its name in Docker. Returns any other name
    /// as it is. `on_wait` hears what the wait is for, whenever that changes.
    ///
    /// # Errors
    /// Fails if this node can neither load nor build the image, and has no older one.
    pub async fn resolve(&self, image: &str, on_wait: impl FnMut(&str)) -> Result<String, Arc<Error>> {
        match self.keeper(image) {
            Some(keeper) => keeper.wait_for_image(on_wait).await,
            None => Ok(image.to_owned()),
        }
    }

    /// Builds, loads and refreshes the images that jobs ask for. Never returns. `needs_default` says whether to
    /// prepare the default image before any job has asked.
    pub async fn keep_current(&self, needs_default: impl Fn(&ClusterState) -> bool + Sync) {
        let needs_default = &needs_default;
        let keep = |(name, keeper): (&String, _)| {
            let is_default = name == DEFAULT_NAME;
            Keeper::keep_current(keeper, move |state| is_default && needs_default(state))
        };
        join_all(Vec::from_iter(self.keepers.iter().map(keep))).await;
    }
}
