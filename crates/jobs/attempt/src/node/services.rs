//! What all attempts of a node share: the cluster, storage, mirrors and limits.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use cluster_state::JobView;
use common::tasks::TaskBoard;
use containers::Device;
use domain::settings::{ARTIFACT_FILES, ARTIFACT_MIB, ARTIFACTS_REPOSITORY_MIB, PUBLIC_URL};
use domain::{AttemptId, Event, JobId, Labels, Repo, Resource};
use git::Mirrors;
use replication::ClusterStorage;
use runner_image::RunnerImages;
use storage::artifacts::Limits;
use storage::blobs::Blobs;
use storage::logs::LogStore;

use super::devices::DeviceError;
use super::options::{BARE_IMAGE, Options, PublishedActions};
use super::peer::PeerServices;
use super::replica::JobReplica;
use super::shell_registry::ShellRegistry;
use crate::disk::budget::BudgetShares;
use crate::disk::guard::DiskGuard;
use containers::ContainerEngine;
use shortcuts::node_payoffs::NodePayoffs;
use spares::activity::Activity;
use storage::trash::Trash;

/// The services that a node's attempts share. Limits agreed by the cluster override those in `options`.
pub struct NodeServices {
    pub options: Options,
    pub replica: JobReplica,
    pub peer: Arc<dyn PeerServices>,
    pub(crate) logs: LogStore,
    pub blobs: Blobs,
    pub storage: ClusterStorage,
    pub mirrors: Mirrors,
    pub trash: Arc<Trash>,
    pub budget_shares: BudgetShares,
    pub disk_guard: DiskGuard,
    pub activity: Activity,
    pub(crate) payoffs: NodePayoffs,
    pub shells: ShellRegistry,
    pub published: OnceLock<PublishedActions>,
    pub runner_images: OnceLock<RunnerImages>,
}

impl NodeServices {
    /// `engine` is None on a node with a driver.
    pub fn new(
        options: Options,
        storage: ClusterStorage,
        engine: Option<Arc<dyn ContainerEngine>>,
        mirrors: Mirrors,
        peer: Arc<dyn PeerServices>,
    ) -> Self {
        let min_free = storage.parts().blobs.reserve();
        Self {
            activity: Activity::default(),
            payoffs: NodePayoffs::default(),
            shells: ShellRegistry::default(),
            trash: Arc::new(Trash::new(&options.attempts, options.budget)),
            budget_shares: BudgetShares::default(),
            disk_guard: DiskGuard::new(options.name.clone(), options.attempts.clone(), min_free, engine),
            options,
            replica: JobReplica::new(Arc::clone(&storage.parts().replica)),
            peer,
            logs: storage.parts().logs.clone(),
            blobs: storage.parts().blobs.clone(),
            storage,
            mirrors,
            published: OnceLock::new(),
            runner_images: OnceLock::new(),
        }
    }

    pub fn tasks(&self) -> &TaskBoard {
        &self.storage.parts().tasks
    }

    /// Returns the image for a job that names none.
    pub(crate) fn image_for_job(&self, state: &JobView, repo: Option<&Repo>, labels: &Labels) -> String {
        let chosen = self.options.images.get().choose(state.policy(), repo.map(|repo| &repo.name), labels);
        let images = self.runner_images.get().filter(|_| repo.is_some());
        chosen.or_else(|| Some(images?.image_for_labels(labels))).unwrap_or_else(|| BARE_IMAGE.to_owned())
    }

    /// Returns whether the next job for `ubuntu-latest` is likely to get a runner image here.
    pub fn expects_runner_image(&self, state: &JobView) -> bool {
        let has_slots = state.nodes().get(&self.options.node).is_some_and(|node| node.capacity.slots > 0);
        let policy = &state.policy().machines;
        let name = runner_image::DEFAULT_NAME;
        let configured = self.options.images.get();
        let is_chosen = configured.default != BARE_IMAGE
            || configured.by_label.contains_key(name)
            || policy
                .labels
                .get(name)
                .into_iter()
                .chain([&policy.defaults])
                .any(|machine| machine.image.is_some());
        has_slots && !is_chosen
    }

    pub fn attempt_directory(&self, attempt: AttemptId) -> PathBuf {
        self.logs.attempt_dir(attempt)
    }

    pub(crate) fn artifact_limits(&self) -> Limits {
        let state = self.replica.view();
        let own = self.options.artifacts;
        Limits {
            files: state.agreed_setting(&ARTIFACT_FILES).unwrap_or(own.files),
            bytes: state.agreed_setting(&ARTIFACT_MIB).map_or(own.bytes, |mib| mib << 20),
        }
    }

    pub(crate) fn artifacts_quota(&self) -> Option<u64> {
        let agreed = self.replica.view().agreed_setting(&ARTIFACTS_REPOSITORY_MIB);
        agreed.map_or(self.options.artifacts_quota, |mib| (mib > 0).then_some(mib << 20))
    }

    /// Returns a repository's cache quota in bytes.
    pub fn caches_quota(&self) -> u64 {
        let agreed = self.replica.view().agreed_setting(&domain::settings::CACHES_REPOSITORY_MIB);
        agreed.map_or(self.options.caches_bytes, |mib| mib << 20)
    }

    pub(crate) fn public_url(&self) -> String {
        self.replica.view().agreed_setting(&PUBLIC_URL).unwrap_or_else(|| self.options.public_url.clone())
    }

    pub fn devices(&self, job: JobId, event: &Event) -> Result<BTreeSet<Device>, DeviceError> {
        let find = |(kind, id): (Arc<str>, Arc<str>)| {
            let offered = self.options.devices.get(&kind);
            match offered.and_then(|offered| Some((offered.devices.get(&id)?, offered.forks))) {
                None => Err(DeviceError::Removed { kind, id }),
                Some((_, false)) if !event.may_use(Resource::Devices) => Err(DeviceError::Fork { kind }),
                Some((device, _)) => Ok(device.clone()),
            }
        };
        let state = self.replica.view();
        state.devices().get(&job).into_iter().flat_map(|all| all.iter().cloned()).map(find).collect()
    }
}
