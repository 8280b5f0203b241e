//! Implements [`PreparingEngine`]: warm containers, and images for a job's own engine.

use bollard::exec::{CreateExecOptions, StartExecResults};
use bollard::models::HealthConfig;
use bollard::query_parameters as query;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use job_protocol::docker_wire::ENGINE_ROOT;
use network_guard::{Bridge, BridgeUse};
use tokio::io::AsyncWriteExt;

use super::classify_error::{request_error, start_error};
use super::engine::Engine;
use super::footprint::SNAPSHOTTER;
use super::labels::{ATTEMPT, FENCE, WARM, claimant, claimed_name};
use super::networks::network_name;
use super::responses::parse_leniently;
use super::{DockerEngine, body};
use crate::prepared::{ContainerChanges, PreparingEngine};
use crate::{ContainerId, ContainerRole, ContainerSpec, Error, FirstProcess};

impl Engine {
    fn warm_bridge(&self, slot: u16) -> Bridge {
        Bridge { node: self.node, used_by: BridgeUse::Slot(slot), is_restricted: false }
    }

    async fn start_warm(&self, mut spec: ContainerSpec) -> Result<ContainerId, Error> {
        self.apply_default_user(&mut spec.extras);
        spec.env.clear();
        let slot = spec.slot;
        let bridge = self.warm_bridge(slot);
        // A job that replaces the network could not remove a container that is still being created.
        let _guard = Box::pin(self.lock_network(bridge)).await?;
        // The engine may have refused to remove the old network, and no job would take a container from there.
        self.require_current_network(bridge).await?;
        self.create_volumes(&spec.extras).await?;
        let mut body = body::job_container(spec, &self.init, network_name(bridge))?;
        body.cmd = Some(vec!["wait".to_owned()]);
        // A health check would run the image's or the workflow's code while the container waits.
        body.healthcheck = Some(HealthConfig { test: Some(vec!["NONE".to_owned()]), ..Default::default() });
        // Empty, not missing: a container inherits the labels of its image.
        body.labels
            .get_or_insert_default()
            .extend([ATTEMPT, FENCE, WARM].map(|name| (name.to_owned(), String::new())));
        self.adapt(&mut body, Some(slot)).await?;
        let created = self.create_container(None, body).await;
        let id = created.map_err(|e| start_error("create the container", &e))?.id;
        self.start_container(&id).await.map_err(|e| start_error("start the container", &e))?;
        Ok(ContainerId(id))
    }

    async fn claim(&self, id: &ContainerId, spec: &ContainerSpec) -> Result<(), Error> {
        self.ensure_firewall_rules().await?;
        let name = query::RenameContainerOptions { name: claimed_name(spec.attempt, spec.fence) };
        let bridge = self.warm_bridge(spec.slot);
        // Whoever replaces the network removes the containers that still wait.
        let _guard = self.network_lock(bridge).read_owned().await;
        let (renamed, checked) =
            tokio::join!(self.docker.rename_container(&id.0, name), self.require_current_network(bridge));
        renamed.map_err(|e| request_error("rename the container", &e))?;
        checked
    }

    async fn require_current_network(&self, bridge: Bridge) -> Result<(), Error> {
        Box::pin(self.is_network_current(bridge)).await?.then_some(()).ok_or_else(|| Error::Machine {
            action: "use a warm container",
            why: "the MTU or the firewall's settings have changed since its network was created".into(),
        })
    }

    /// Removes the containers that wait in a network, so that it can be replaced. Needs its lock for writing.
    pub(super) async fn remove_warm_containers(&self, network: &str) -> Result<(), Error> {
        for id in self.unclaimed(Some(network)).await? {
            self.remove(&id.0).await?;
        }
        Ok(())
    }

    async fn unclaimed(&self, network: Option<&str>) -> Result<Vec<ContainerId>, Error> {
        let mut filters = self.node_label_filter();
        filters.extend(network.map(|name| ("network".to_owned(), vec![name.to_owned()])));
        let options =
            query::ListContainersOptions { all: true, filters: Some(filters), ..Default::default() };
        let all = parse_leniently(self.docker.list_containers(Some(options)).await);
        let mut all = all.map_err(|e| request_error("list containers", &e))?;
        all.retain(|one| {
            let labels = one.labels.as_ref().filter(|labels| labels.contains_key(WARM));
            labels.and_then(|labels| labels.get(ATTEMPT)).is_some_and(String::is_empty)
                && claimant(one).is_none()
        });
        Ok(all.into_iter().filter_map(|one| one.id.map(ContainerId)).collect())
    }

    /// Asks inside the engine's container. The job can replace the socket on this machine with a link.
    async fn pulled_images(&self, engine: &ContainerId) -> Result<Vec<String>, Error> {
        // Its list of images would include those that the job has built, and lack the bases of BuildKit.
        const SCRIPT: &str =
            "docker events --since 1 --until $1 --filter event=pull --format 'pulled from {{.Actor.ID}}'
            docker system df --verbose --format '{{range .BuildCache}}{{println .Description}}{{end}}' |
                grep '^pulled from ' | cut -d@ -f1 | grep ':[^/]*$' | sort -u";
        // The client rounds a relative time down to seconds, which would miss the last pulls.
        let now = format!("{:.3}", std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64());
        let (_, listed) = self.exec(engine, &["sh", "-c", SCRIPT, "sh", &now]).await?;
        let pulled = listed.lines().filter_map(|line| line.strip_prefix("pulled from "));
        // An image that was pulled by its digest has no name to be saved under.
        Ok(pulled.filter(|name| !name.contains('@')).map(str::to_owned).collect())
    }

    async fn has_classic_store(&self, engine: &ContainerId) -> Result<bool, Error> {
        let (code, status) = self.exec(engine, &["docker", "info", "--format", "{{.DriverStatus}}"]).await?;
        Ok(code == Some(0) && !status.contains(SNAPSHOTTER))
    }

    async fn load_images(
        &self,
        engine: &ContainerId,
        role: &ContainerRole,
        ids: &[String],
    ) -> Result<(), Error> {
        const ACTION: &str = "copy images into the job's engine";
        let failed = |e| request_error(ACTION, &e);
        let refused = |why| Error::Machine { action: ACTION, why };
        // The job controls a rootless daemon, so its client must not have the rights of that container.
        let is_rootless = *role == ContainerRole::RootlessEngine;
        let host =
            format!("--host=unix://{}/run/docker.sock", if is_rootless { ENGINE_ROOT } else { "/var" });
        let options = CreateExecOptions {
            cmd: Some(vec!["docker", &host, "load", "--quiet"]),
            user: is_rootless.then_some("65534:65534"),
            attach_stdin: Some(true),
            attach_stdout: Some(true),
            ..Default::default()
        };
        let exec = self.docker.create_exec(&engine.0, options).await.map_err(failed)?.id;
        if let StartExecResults::Attached { mut input, output } =
            self.docker.start_exec(&exec, None).await.map_err(failed)?
        {
            let ids: Vec<&str> = ids.iter().map(String::as_str).collect();
            let mut archive = self.images.long_timeout_client.export_images(&ids).boxed();
            while let Some(part) = archive.next().await {
                input.write_all(&part.map_err(failed)?).await.map_err(|error| refused(error.into()))?;
            }
            input.shutdown().await.map_err(|error| refused(error.into()))?;
            output.count().await;
        }
        match self.docker.inspect_exec(&exec).await.map_err(failed)?.exit_code {
            Some(0) => Ok(()),
            code => Err(refused(format!("`docker load` ended with {code:?}").into())),
        }
    }
}

impl PreparingEngine for DockerEngine {
    fn default_user(&self) -> Option<&str> {
        self.options.user.as_deref()
    }

    fn changes<'a>(
        &'a self,
        id: &'a ContainerId,
        upper_layer: Option<&'a std::path::Path>,
    ) -> BoxFuture<'a, Result<ContainerChanges, Error>> {
        async move { self.engine()?.changes(id, upper_layer).await }.boxed()
    }

    fn add_layer<'a>(
        &'a self,
        name: &'a str,
        base: &'a str,
        layer: BoxStream<'static, std::io::Result<Bytes>>,
    ) -> BoxFuture<'a, Result<(), Error>> {
        async move { self.engine()?.add_layer(name, base, layer).await }.boxed()
    }

    fn start_warm(&self, spec: ContainerSpec) -> BoxFuture<'_, Result<ContainerId, Error>> {
        async move { self.engine()?.start_warm(spec).await }.boxed()
    }

    fn first_process<'a>(&'a self, id: &'a ContainerId) -> BoxFuture<'a, Option<FirstProcess>> {
        Box::pin(async move {
            let inspected = parse_leniently(self.engine().ok()?.docker.inspect_container(&id.0, None).await);
            FirstProcess::open(inspected.ok()?.state?.pid?, id)
        })
    }

    fn claim<'a>(&'a self, id: &'a ContainerId, spec: &'a ContainerSpec) -> BoxFuture<'a, Result<(), Error>> {
        async move { self.engine()?.claim(id, spec).await }.boxed()
    }

    fn unclaimed(&self) -> BoxFuture<'_, Result<Vec<ContainerId>, Error>> {
        async move { self.engine()?.unclaimed(None).await }.boxed()
    }

    fn remove_firewall_helper(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let Some(engine) = self.engine.get() else { return Ok(()) };
            engine.remove_firewall_helper().await
        })
    }

    fn pulled_images<'a>(&'a self, engine: &'a ContainerId) -> BoxFuture<'a, Result<Vec<String>, Error>> {
        async move { self.engine()?.pulled_images(engine).await }.boxed()
    }

    fn pull_for_job_engine<'a>(&'a self, image: &'a str) -> BoxFuture<'a, Result<Option<String>, Error>> {
        async move { self.engine()?.images.pull_for_job_engine(image).await }.boxed()
    }

    fn has_classic_store<'a>(&'a self, engine: &'a ContainerId) -> BoxFuture<'a, Result<bool, Error>> {
        async move { self.engine()?.has_classic_store(engine).await }.boxed()
    }

    fn load_images<'a>(
        &'a self,
        engine: &'a ContainerId,
        role: &'a ContainerRole,
        ids: &'a [String],
    ) -> BoxFuture<'a, Result<(), Error>> {
        async move { self.engine()?.load_images(engine, role, ids).await }.boxed()
    }
}
