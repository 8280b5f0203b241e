//! Runs services and container steps beside a job's container, and copies files out of and into any of them.

use std::collections::HashMap;
use std::net::IpAddr;

use bollard::auth::DockerCredentials;
use bollard::container::LogOutput;
use bollard::errors::Error as Bollard;
use bollard::models::{ContainerStateStatusEnum, HealthStatusEnum, VolumeCreateRequest};
use bollard::query_parameters as query;
use bytes::Bytes;
use domain::{AttemptId, RepoId};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryStreamExt};
use job_protocol::docker_wire::FINISH_SUBCOMMAND;
use network_guard::BridgeUse;
use tokio::net::UnixStream;

use super::super::eviction::{EvictionPass, Kind, Usage};
use super::super::sidecar::{
    Bytestream, ContainerNames, ContainerSettings, ServiceHealth, SidecarEngine, SidecarSpec,
};
use super::super::{
    ContainerExtras, ContainerId, ContainerRole, Error, Exit, Freshness, ImageBuild, ReadyImage,
};
use super::classify_error::{error_text, excerpt, ignore_missing, request_error, start_error, status};
use super::engine::Engine;
use super::images::lacks_metadata;
use super::labels::{NODE, REPO};
use super::lifecycle::{CreatedContainer, container_name};
use super::networks::{bridge_for, network_name};
use super::registries::Registries;
use super::responses::parse_leniently;
use super::{DockerEngine, body, job_engine, job_requests};
use crate::job_client::JobClient;
use crate::sidecar::ImageIdentity;

impl Engine {
    pub(super) async fn create_volumes(&self, extras: &ContainerExtras) -> Result<(), Error> {
        for volume in &extras.volumes {
            let Some((repo, name)) = &volume.name else { continue };
            let labels = HashMap::from([
                (NODE.to_owned(), self.node.to_string()),
                (REPO.to_owned(), repo.to_string()),
            ]);
            let name = body::volume(self.node, *repo, name);
            // Wait while the volume is being evicted.
            let image_lock = self.images.image_lock(&name);
            let _guard = image_lock.lock().await;
            // The engine reports no error when the volume exists already.
            let request =
                VolumeCreateRequest { name: Some(name.clone()), labels: Some(labels), ..Default::default() };
            let created = self.docker.create_volume(request).await;
            created.map_err(|e| start_error("create a volume", &e))?;
            self.ledger.add(Kind::Volume, &name, []);
            self.ledger.touch(Kind::Volume, &name);
        }
        Ok(())
    }

    /// Returns the container's command line. Overriding the entrypoint also discards the image's default
    /// command.
    async fn argv(&self, spec: &SidecarSpec) -> Result<Vec<String>, Error> {
        let image = self.images.inspect(&spec.image).await?;
        let (entrypoint, cmd) = match image.config.as_ref().filter(|_| !lacks_metadata(&image)) {
            Some(config) => (config.entrypoint.clone(), config.cmd.clone()),
            None => self.probe_entrypoint_and_cmd(&image.id.unwrap_or_default()).await?,
        };
        let from_options = spec.extras.options.entrypoint.as_ref();
        let own = spec
            .entrypoint
            .clone()
            .or_else(|| from_options.map(|one| if one.is_empty() { Vec::new() } else { vec![one.clone()] }));
        let command = match (&spec.command, &own) {
            (Some(command), _) => command.clone(),
            (None, Some(_)) => Vec::new(),
            (None, None) => cmd.unwrap_or_default(),
        };
        let argv: Vec<_> = own.or(entrypoint).unwrap_or_default().into_iter().chain(command).collect();
        if argv.is_empty() {
            let why = format!("neither the image {} nor the workflow names a command to run", spec.image);
            return Err(Error::Refused { action: "start a container", why });
        }
        Ok(argv)
    }

    pub(super) async fn create_sidecar(
        &self,
        mut spec: SidecarSpec,
        attach: bool,
    ) -> Result<(ContainerId, Bytestream), Error> {
        // Services see no workspace, so they keep their image's user.
        if matches!(spec.part, ContainerRole::Step(_)) {
            self.apply_default_user(&mut spec.extras);
        }
        let slot = spec.slot;
        let network = self.slot_network(spec.attempt, slot).await?;
        self.create_volumes(&spec.extras).await?;
        let argv = self.argv(&spec).await?;
        let name = container_name(spec.attempt, &spec.part);
        let attempt = spec.attempt;
        let fence = spec.fence;
        let part = spec.part.clone();
        let lease = spec.lease.clone();
        let mut body = body::sidecar_container(spec, self.node, &self.init, network, argv)?;
        if part == ContainerRole::Engine {
            job_engine::grant_engine_rights(
                body.host_config.get_or_insert_default(),
                &self.engine_capabilities,
            );
        }
        let CreatedContainer { id, was_started } =
            self.create_or_adopt(&name, attempt, fence, part, slot, body).await?;
        let output = match (attach, was_started) {
            (false, _) => futures::stream::empty().boxed(),
            (true, false) => self.attach_output(&id).await?,
            (true, true) => self.replay_output(&id),
        };
        if !was_started {
            self.start_created(&id, &lease).await?;
        }
        Ok((id, output))
    }

    /// Streams a container's output from now on.
    pub(super) async fn attach_output(&self, id: &ContainerId) -> Result<Bytestream, Error> {
        let options =
            query::AttachContainerOptions { stream: true, stdout: true, stderr: true, ..Default::default() };
        let attached = self.docker.attach_container(&id.0, Some(options)).await;
        let output = attached.map_err(|e| request_error("attach to the container", &e))?.output;
        let bytes = output.map_ok(LogOutput::into_bytes);
        Ok(bytes.map_err(|e| request_error("read the output of the container", &e)).boxed())
    }

    /// Streams the retained output of a container that was already started, then follows it until it exits.
    /// Uses the log endpoint, because attaching to an exited container would hang.
    fn replay_output(&self, id: &ContainerId) -> Bytestream {
        let options = query::LogsOptions { follow: true, stdout: true, stderr: true, ..Default::default() };
        let output = self.docker.logs(&id.0, Some(options)).map_ok(LogOutput::into_bytes);
        output.map_err(|e| request_error("read the container's log", &e)).boxed()
    }

    async fn service_status(&self, id: &str) -> Result<ServiceHealth, Error> {
        let inspected = match parse_leniently(self.docker.inspect_container(id, None).await) {
            Err(e) if status(&e) == Some(404) => return Err(Error::Gone(id.to_owned())),
            inspected => inspected.map_err(|e| request_error("inspect the container", &e))?,
        };
        let state = inspected.state.unwrap_or_default();
        if matches!(state.status, Some(ContainerStateStatusEnum::EXITED | ContainerStateStatusEnum::DEAD)) {
            return Ok(ServiceHealth::Ended(Exit {
                code: state.exit_code.unwrap_or(-1),
                oom_killed: state.oom_killed.unwrap_or(false),
                error: state.error.filter(|e| !e.is_empty()),
            }));
        }
        let health = state.health.unwrap_or_default();
        Ok(match health.status {
            Some(HealthStatusEnum::STARTING) if self.images.is_podman().await? => {
                let check = inspected.config.and_then(|config| config.healthcheck).unwrap_or_default();
                self.check_health(id, &state.started_at.unwrap_or_default(), check).await?
            }
            Some(HealthStatusEnum::STARTING) => ServiceHealth::Starting,
            Some(HealthStatusEnum::UNHEALTHY) => {
                let last = health.log.unwrap_or_default().pop().and_then(|check| check.output);
                ServiceHealth::Unhealthy(excerpt(&last.unwrap_or_default()))
            }
            // There is no health check, or it passes.
            _ => ServiceHealth::Healthy,
        })
    }

    pub(super) async fn tail_output(&self, id: &str, lines: u32) -> Result<Vec<u8>, Error> {
        let options =
            query::LogsOptions { stdout: true, stderr: true, tail: lines.to_string(), ..Default::default() };
        let mut bytes = Vec::new();
        let mut logs = self.docker.logs(id, Some(options)).boxed();
        while let Some(part) = logs.next().await {
            bytes.extend_from_slice(
                &part.map_err(|e| request_error("read the container's log", &e))?.into_bytes(),
            );
        }
        Ok(bytes)
    }

    async fn download(&self, id: &str, path: &str) -> Result<Option<Bytestream>, Error> {
        let options = query::DownloadFromContainerOptions { path: path.to_owned() };
        let failed = |e: Bollard| request_error("read files of the container", &e);
        let mut parts = self.docker.download_from_container(id, Some(options)).boxed();
        // A missing path shows up as an error in the stream's first item.
        match parts.next().await {
            None => Ok(None),
            Some(Err(e)) if status(&e) == Some(404) || error_text(&e).contains("not a directory") => Ok(None),
            Some(Err(e)) => Err(failed(e)),
            Some(Ok(first)) => {
                let first = futures::stream::once(async { Ok(first) });
                Ok(Some(first.chain(parts.map_err(failed)).boxed()))
            }
        }
    }

    async fn container_addresses(&self, id: &str) -> Result<Vec<IpAddr>, Error> {
        let inspected = parse_leniently(self.docker.inspect_container(id, None).await);
        let settings = inspected.map_err(|e| request_error("inspect the container", &e))?.network_settings;
        let networks = settings.and_then(|settings| settings.networks).unwrap_or_default();
        let all =
            networks.into_values().flat_map(|network| [network.ip_address, network.global_ipv6_address]);
        Ok(all.filter_map(|address| address?.parse().ok()).collect())
    }

    async fn container_settings(&self, id: &str) -> Result<ContainerSettings, Error> {
        let inspected = parse_leniently(self.docker.inspect_container(id, None).await);
        let config =
            inspected.map_err(|e| request_error("inspect the container", &e))?.config.unwrap_or_default();
        let pair =
            |text: String| text.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned()));
        let env = config.env.unwrap_or_default().into_iter().filter_map(pair).collect();
        Ok(ContainerSettings { env, user: config.user.unwrap_or_default() })
    }

    async fn remove_shared_volumes(&self, attempt: AttemptId) -> Result<(), Error> {
        // The ledger outlasts a restart, and spares most attempts a request.
        let prefix = crate::sidecar::Volume::prefix_within(attempt);
        for item in self.ledger.items() {
            if item.kind == Kind::Volume && item.id.contains(&prefix) {
                let removed = self.docker.remove_volume(&item.id, None::<query::RemoveVolumeOptions>).await;
                ignore_missing(removed, "remove a volume")?;
                self.ledger.forget(&item);
            }
        }
        Ok(())
    }

    async fn remove_volumes(&self, used: &(dyn Fn(RepoId) -> bool + Sync)) -> Result<(), Error> {
        let options = query::ListVolumesOptions { filters: Some(self.node_label_filter()) };
        let listed = self.docker.list_volumes(Some(options)).await;
        let listed = listed.map_err(|e| request_error("list volumes", &e))?;
        for volume in listed.volumes.unwrap_or_default() {
            let repo = volume.labels.get(REPO).and_then(|repo| repo.parse().ok());
            if repo.is_none_or(used) {
                continue;
            }
            let removed = self.docker.remove_volume(&volume.name, None::<query::RemoveVolumeOptions>).await;
            match removed {
                // A container still uses the volume.
                Err(e) if status(&e) == Some(409) => {}
                removed => {
                    ignore_missing(removed, "remove a volume")?;
                    tracing::info!(name = volume.name, "removed a volume of a deleted repository");
                }
            }
        }
        Ok(())
    }
}

impl SidecarEngine for DockerEngine {
    fn names(&self, attempt: AttemptId, part: &ContainerRole, slot: u16) -> ContainerNames {
        let bridge = bridge_for(
            self.node,
            crate::ContainerEngine::network_guard(self),
            attempt,
            BridgeUse::Slot(slot),
        );
        ContainerNames { id: container_name(attempt, part), network: network_name(bridge) }
    }

    fn ensure_image_as<'a>(
        &'a self,
        image: &'a str,
        credentials: Option<&'a (String, String)>,
        freshness: Freshness,
    ) -> BoxFuture<'a, Result<ReadyImage, Error>> {
        let credentials = credentials.map(|(username, password)| DockerCredentials {
            username: Some(username.clone()),
            password: Some(password.clone()),
            ..Default::default()
        });
        async move { self.engine()?.images.ensure(image, credentials, freshness).await }.boxed()
    }

    fn start_sidecar(
        &self,
        spec: SidecarSpec,
        attach: bool,
    ) -> BoxFuture<'_, Result<(ContainerId, Bytestream), Error>> {
        async move { self.engine()?.create_sidecar(spec, attach).await }.boxed()
    }

    fn start_engine(&self, spec: SidecarSpec) -> BoxFuture<'_, Result<ContainerId, Error>> {
        async move { self.engine()?.start_job_engine(spec).await }.boxed()
    }

    fn finish_engine<'a>(&'a self, id: &'a ContainerId) -> BoxFuture<'a, Result<String, Error>> {
        async move { Ok(self.engine()?.exec(id, &[body::INIT, FINISH_SUBCOMMAND]).await?.1) }.boxed()
    }

    fn start_rootless_engine<'a>(
        &'a self,
        spec: SidecarSpec,
        job: &'a ContainerId,
        max_layers_bytes: u64,
    ) -> BoxFuture<'a, Result<ContainerId, Error>> {
        async move { self.engine()?.start_rootless_engine(spec, job, max_layers_bytes).await }.boxed()
    }

    fn serve_docker_client<'a>(&'a self, stream: UnixStream, job: JobClient<'a>) -> BoxFuture<'a, ()> {
        // An engine that has started the job is connected.
        let Ok(engine) = self.engine() else { return std::future::ready(()).boxed() };
        job_requests::serve(engine, stream, job).boxed()
    }

    fn relayed_registries(&self) -> Vec<String> {
        Registries::new(&self.options).relayed_hosts()
    }

    fn follow_output(&self, id: &ContainerId) -> Result<Bytestream, Error> {
        Ok(self.engine()?.replay_output(id))
    }

    fn reclaim_ownership<'a>(
        &'a self,
        id: &'a ContainerId,
        directories: &'a [&'a str],
    ) -> BoxFuture<'a, Result<(), Error>> {
        async move { self.engine()?.reclaim_ownership(id, directories).await }.boxed()
    }

    fn service_health<'a>(&'a self, id: &'a ContainerId) -> BoxFuture<'a, Result<ServiceHealth, Error>> {
        async move { self.engine()?.service_status(&id.0).await }.boxed()
    }

    fn addresses<'a>(&'a self, id: &'a ContainerId) -> BoxFuture<'a, Result<Vec<IpAddr>, Error>> {
        async move { self.engine()?.container_addresses(&id.0).await }.boxed()
    }

    fn last_output<'a>(&'a self, id: &'a ContainerId, lines: u32) -> BoxFuture<'a, Result<Vec<u8>, Error>> {
        async move { self.engine()?.tail_output(&id.0, lines).await }.boxed()
    }

    fn download<'a>(
        &'a self,
        id: &'a ContainerId,
        path: &'a str,
    ) -> BoxFuture<'a, Result<Option<Bytestream>, Error>> {
        async move { self.engine()?.download(&id.0, path).await }.boxed()
    }

    fn upload<'a>(
        &'a self,
        id: &'a ContainerId,
        tar: BoxStream<'static, std::io::Result<Bytes>>,
    ) -> BoxFuture<'a, Result<(), Error>> {
        async move {
            let options = query::UploadToContainerOptions { path: "/".to_owned(), ..Default::default() };
            // The engine answers only after the last byte, and there can be gigabytes.
            let docker = self.engine()?.docker.clone().with_timeout(std::time::Duration::from_secs(3600));
            let explicit =
                docker.upload_to_container(&id.0, Some(options), bollard::body_try_stream(tar)).await;
            explicit.map_err(|e| request_error("write files of the container", &e))
        }
        .boxed()
    }

    fn settings<'a>(&'a self, id: &'a ContainerId) -> BoxFuture<'a, Result<ContainerSettings, Error>> {
        async move { self.engine()?.container_settings(&id.0).await }.boxed()
    }

    fn remove_volumes_of(&self, attempt: AttemptId) -> BoxFuture<'_, Result<(), Error>> {
        async move { self.engine()?.remove_shared_volumes(attempt).await }.boxed()
    }

    fn forget_volumes<'a>(
        &'a self,
        used: &'a (dyn Fn(RepoId) -> bool + Sync),
    ) -> BoxFuture<'a, Result<(), Error>> {
        async move { self.engine()?.remove_volumes(used).await }.boxed()
    }

    fn evict<'a>(&'a self, pass: EvictionPass<'a>) -> BoxFuture<'a, Result<Usage, Error>> {
        async move { self.engine()?.evict(pass).await }.boxed()
    }

    fn build_image<'a>(
        &'a self,
        build: ImageBuild<'a>,
        lines: &'a (dyn Fn(Vec<u8>) + Send + Sync),
    ) -> BoxFuture<'a, Result<String, Error>> {
        async move { self.engine()?.build(build, lines).await }.boxed()
    }

    fn identify_image<'a>(&'a self, image: &'a str) -> BoxFuture<'a, Result<ImageIdentity, Error>> {
        async move { self.engine()?.identify_image(image).await }.boxed()
    }

    fn image_has<'a>(&'a self, image: &'a str, path: &'a str) -> BoxFuture<'a, Result<bool, Error>> {
        async move { self.engine()?.image_has(image, path).await }.boxed()
    }
}
