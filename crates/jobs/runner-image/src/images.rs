//! Gives jobs their runner images. A job only waits: a [`Keeper`] does the work, so that it outlives a cancel.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::ClusterState;
use common::live::Live;
use containers::ContainerEngine;
use domain::Labels;
use futures::future::join_all;
use parking_lot::Mutex;
use replication::ClusterStorage;

use crate::keeper::{CHECK_INTERVAL, Keeper};
use crate::recipe::Recipe;
use crate::settings::{DEFAULT_NAME, Settings, name_for_labels};
use crate::{Error, NAME_PREFIX};

/// What a node needs to keep its runner images.
pub struct ImageServices {
    pub settings: Live<Settings>,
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
    services: Arc<ImageServices>,
    current: Mutex<Arc<Keepers>>,
}

/// The images of one version of the settings. A change replaces them all, and so ends a build with the old ones.
struct Keepers {
    settings: Arc<Settings>,
    by_name: BTreeMap<String, Keeper>,
}

impl Keepers {
    fn new(services: &Arc<ImageServices>, settings: Settings) -> Arc<Self> {
        let settings = Arc::new(settings);
        let keeper = |(name, variant): (String, _)| {
            let recipe = Recipe::new(variant, &settings);
            (name.clone(), Keeper::new(Arc::clone(services), Arc::clone(&settings), name.into(), recipe))
        };
        let by_name = settings.variants().into_iter().map(keeper).collect();
        Arc::new(Self { settings, by_name })
    }

    fn get(&self, image: &str) -> Option<&Keeper> {
        let name = image.strip_prefix(NAME_PREFIX)?;
        // As among labels, a release of Ubuntu without a base of its own gets the default image.
        self.by_name
            .get(name)
            .or_else(|| self.by_name.get(DEFAULT_NAME).filter(|_| name.starts_with("ubuntu-")))
    }
}

impl RunnerImages {
    #[must_use]
    pub fn new(services: ImageServices) -> Self {
        let services = Arc::new(services);
        let current = Mutex::new(Keepers::new(&services, services.settings.get()));
        Self { services, current }
    }

    fn keepers(&self) -> Arc<Keepers> {
        let mut current = self.current.lock();
        let settings = self.services.settings.get();
        if *current.settings != settings {
            let old = std::mem::replace(&mut *current, Keepers::new(&self.services, settings));
            for (name, keeper) in &current.by_name {
                old.by_name.get(name).inspect(|old| keeper.take_over_demand(old));
            }
        }
        Arc::clone(&current)
    }

    async fn until_replaced(&self, keepers: &Arc<Keepers>) {
        while Arc::ptr_eq(keepers, &self.keepers()) {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Returns the image for a job with these labels, such as `troupe:ubuntu-latest`.
    #[must_use]
    pub fn image_for_labels(&self, labels: &Labels) -> String {
        let keepers = self.keepers();
        format!("{NAME_PREFIX}{}", name_for_labels(labels, |name| keepers.by_name.contains_key(name)))
    }

    /// Returns whether `image` names a runner image.
    #[must_use]
    pub fn knows(&self, image: &str) -> bool {
        self.keepers().get(image).is_some()
    }

    /// Waits until this node has the runner image `image`, and returns its name in Docker. Returns any other name
    /// as it is. `on_wait` hears what the wait is for, whenever that changes.
    ///
    /// # Errors
    /// Fails if this node can neither load nor build the image, and has no older one.
    pub async fn resolve(&self, image: &str, mut on_wait: impl FnMut(&str)) -> Result<String, Arc<Error>> {
        loop {
            let keepers = self.keepers();
            let Some(keeper) = keepers.get(image) else { return Ok(image.to_owned()) };
            tokio::select! {
                resolved = keeper.wait_for_image(&mut on_wait) => return resolved,
                () = self.until_replaced(&keepers) => {}
            }
        }
    }

    /// Builds, loads and refreshes the images that jobs ask for. Never returns. `needs_default` says whether to
    /// prepare the default image before any job has asked.
    pub async fn keep_current(&self, needs_default: impl Fn(&ClusterState) -> bool + Sync) {
        let needs_default = &needs_default;
        loop {
            let keepers = self.keepers();
            let keep = |(name, keeper): (&String, _)| {
                let is_default = name == DEFAULT_NAME;
                Keeper::keep_current(keeper, move |state| is_default && needs_default(state))
            };
            tokio::select! {
                _ = join_all(Vec::from_iter(keepers.by_name.iter().map(keep))) => {}
                () = self.until_replaced(&keepers) => {}
            }
        }
    }
}
