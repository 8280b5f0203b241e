//! Runs containers on the Docker engine, with defaults that a job cannot loosen. The only module that uses
//! bollard.

mod address;
mod allowed_requests;
mod body;
mod build;
mod build_context;
mod classify_error;
mod cleanup;
mod confirmations;
mod devices;
mod dockerfile;
mod engine;
mod engine_state;
mod evict;
mod examination;
mod firewall;
mod footprint;
#[cfg(test)]
mod golden;
mod guard_helper;
mod host_script;
mod image_origin;
mod images;
mod inspect_image;
mod installation;
mod job_engine;
mod job_requests;
mod job_response;
mod labels;
mod ledger;
mod lifecycle;
mod line_file;
mod memory_gauge;
mod memory_groups;
mod network_holder;
mod networks;
mod options;
mod podman;
mod prepared;
mod private_images;
mod registries;
mod registry_outages;
mod registry_relay;
mod responses;
mod rootless_engine;
mod routes;
mod runner_images;
mod running_builds;
mod selinux;
mod service_files;
mod service_view;
mod shared_ranges;
mod sidecars;
mod snapshots;
mod start_trial;
mod start_watch;
mod subnets;
mod tags;
mod triggers;
mod upper_layer;
mod volume_sizes;

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use bollard::errors::Error as Bollard;
use domain::NodeId;
use futures::FutureExt;
use futures::future::BoxFuture;
use network_guard::NetworkGuard;
use tokio::time::Instant;

use self::classify_error::request_error;
pub use self::cleanup::RemovalError;
use self::engine::Engine;
pub use self::examination::EngineFacts;
use self::guard_helper::GuardHelper;
pub use self::options::{DockerOptions, OwnFolders};
pub use self::registries::Registry;
use super::{
    ContainerEngine, ContainerId, ContainerSpec, Error, Exit, Footprint, Freshness, ListedContainer,
    PreparingEngine, SidecarEngine, StartFault,
};

#[derive(Debug)]
pub struct DockerEngine {
    node: NodeId,
    init: PathBuf,
    options: DockerOptions,
    guard_helper: Option<GuardHelper>,
    engine: OnceLock<Engine>,
}

impl DockerEngine {
    /// Creates an executor for the engine at `DOCKER_HOST` or its usual places. `init` is the path of the
    /// installed init. The engine need not be running yet.
    ///
    /// # Errors
    /// Returns [`Error::Unreachable`] if the address is invalid.
    pub fn connect(node: NodeId, init: PathBuf) -> Result<Self, Error> {
        Self::connect_with(node, init, DockerOptions::default())
    }

    /// Like [`DockerEngine::connect`], but with explicit options.
    ///
    /// # Errors
    /// Returns [`Error::Unreachable`] if the engine's address is invalid.
    pub fn connect_with(node: NodeId, init: PathBuf, options: DockerOptions) -> Result<Self, Error> {
        let directory = options.network_guard.clone().filter(|_| options.reachable.is_some());
        let guard_helper = directory.map(|directory| GuardHelper::new(NetworkGuard::new(node), directory));
        let executor = Self { node, init, options, guard_helper, engine: OnceLock::new() };
        match Engine::connect(node, executor.init.clone(), &executor.options, executor.network_guard()) {
            Ok(engine) => drop(executor.engine.set(engine)),
            // The engine is not running yet, for example after a reboot. Each later use tries to connect
            // again.
            Err(Bollard::SocketNotFoundError(_)) => {}
            Err(error) => return Err(Error::Unreachable(error.into())),
        }
        Ok(executor)
    }

    /// Returns whether the engine is rootless, so that root in a container maps to the user who started the
    /// engine.
    ///
    /// # Errors
    /// Returns [`Error::Unreachable`] if the engine does not answer.
    pub async fn is_rootless(&self) -> Result<bool, Error> {
        let about =
            self.engine()?.docker.info().await.map_err(|e| request_error("report its settings", &e))?;
        Ok(about.security_options.unwrap_or_default().iter().any(|option| option == "name=rootless"))
    }

    /// Checks that jobs can run on this installation of Docker.
    ///
    /// # Errors
    /// Returns [`Error::Machine`] with the remedy if they cannot.
    pub async fn check_installation(&self) -> Result<(), Error> {
        self.engine()?.check_installation().await
    }

    fn engine(&self) -> Result<&Engine, Error> {
        if let Some(engine) = self.engine.get() {
            return Ok(engine);
        }
        let engine = Engine::connect(self.node, self.init.clone(), &self.options, self.network_guard());
        let engine = engine.map_err(|error| Error::Unreachable(error.into()))?;
        Ok(self.engine.get_or_init(|| engine))
    }
}

impl ContainerEngine for DockerEngine {
    fn path_in_job(&self, _: &Path, inside: &str) -> PathBuf {
        PathBuf::from(inside)
    }

    fn ensure_image(&self, image: &str) -> BoxFuture<'_, Result<(), Error>> {
        let image = image.to_owned();
        async move { self.engine()?.images.ensure(&image, None, Freshness::Recent).await.map(drop) }.boxed()
    }

    fn start(&self, spec: ContainerSpec) -> BoxFuture<'_, Result<ContainerId, Error>> {
        async move { self.engine()?.start_job_container(spec).await }.boxed()
    }

    fn wait(&self, id: &ContainerId) -> BoxFuture<'_, Result<Exit, Error>> {
        let id = id.0.clone();
        async move { self.engine()?.wait_for_exit(id).await }.boxed()
    }

    fn pause(&self, id: &ContainerId) -> BoxFuture<'_, Result<(), Error>> {
        let id = id.clone();
        async move { self.engine()?.pause(&id).await }.boxed()
    }

    fn unpause(&self, id: &ContainerId) -> BoxFuture<'_, Result<(), Error>> {
        let id = id.clone();
        async move { self.engine()?.unpause(&id).await }.boxed()
    }

    fn stop(&self, id: &ContainerId, grace: Duration) -> BoxFuture<'_, Result<(), Error>> {
        let id = id.0.clone();
        async move { self.engine()?.stop(&id, grace).await }.boxed()
    }

    fn remove(&self, id: &ContainerId) -> BoxFuture<'_, Result<(), Error>> {
        let id = id.0.clone();
        async move { self.engine()?.remove(&id).await }.boxed()
    }

    fn list(&self) -> BoxFuture<'_, Result<Vec<ListedContainer>, Error>> {
        async move { self.engine()?.list_containers().await }.boxed()
    }

    fn has_started(&self, id: &ContainerId) -> BoxFuture<'_, Result<bool, Error>> {
        let id = id.clone();
        async move { self.engine()?.was_started(&id).await }.boxed()
    }

    fn forget_slots(&self, from: u16) -> BoxFuture<'_, Result<(), Error>> {
        async move { self.engine()?.remove_networks_from(from).await }.boxed()
    }

    fn ping(&self) -> BoxFuture<'_, Result<(), Error>> {
        async move { self.engine()?.ping().await }.boxed()
    }

    fn check_starts(&self) -> Result<(), StartFault> {
        self.engine.get().map_or(Ok(()), |engine| engine.starts.ledger.lock().check(Instant::now()))
    }

    fn run_trial_if_in_doubt(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Some(engine) = self.engine.get() {
                engine.run_trial_if_in_doubt().await;
            }
        })
    }

    fn ensure_firewall(&self) -> BoxFuture<'_, Result<(), Error>> {
        async move {
            self.check_installation().await?;
            self.engine()?.ensure_firewall_rules().await
        }
        .boxed()
    }

    fn network_guard(&self) -> Option<&NetworkGuard> {
        self.guard_helper.as_ref().map(|helper| &helper.guard)
    }

    fn ensure_network_guard(&self) -> BoxFuture<'_, Result<(), Error>> {
        async move {
            let Some(helper) = &self.guard_helper else { return Ok(()) };
            helper.ensure(self.engine()?).await
        }
        .boxed()
    }

    fn enforces_network_rules(&self) -> bool {
        // Podman passes every lookup on from the machine's network, where the guard cannot stop it.
        let is_podman = self.engine.get().is_some_and(|engine| engine.images.is_podman.get() == Some(&true));
        self.guard_helper.is_some() && !is_podman
    }

    fn images(&self) -> BoxFuture<'_, Result<Vec<String>, Error>> {
        async move { self.engine()?.images.names().await }.boxed()
    }

    fn data_directories(&self) -> BoxFuture<'_, Result<Vec<PathBuf>, Error>> {
        async move { self.engine()?.data_directories().await }.boxed()
    }

    fn footprint(&self, id: &ContainerId) -> BoxFuture<'_, Result<Footprint, Error>> {
        let id = id.clone();
        async move { self.engine()?.footprint(&id).await }.boxed()
    }

    fn sidecars(&self) -> Option<&dyn SidecarEngine> {
        Some(self)
    }

    fn preparing(&self) -> Option<&dyn PreparingEngine> {
        Some(self)
    }

    fn memory(&self) -> Option<&dyn super::MemoryEngine> {
        Some(self)
    }

    fn image_builder(&self) -> Option<&dyn super::runner_images::ImageBuilder> {
        Some(self)
    }
}
