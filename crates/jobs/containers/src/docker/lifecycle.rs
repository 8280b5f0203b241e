//! Creates, starts, pauses, stops and removes containers.

use std::time::Duration;

use bollard::errors::Error as Bollard;
use bollard::models::{ContainerCreateBody, ContainerStateStatusEnum};
use bollard::query_parameters as query;
use domain::{AttemptId, Fence};
use faults::{Bug, Point};
use futures::StreamExt;

use super::classify_error::{
    error_text, ignore_already_done, ignore_missing, request_error, start_error, status,
};
use super::engine::Engine;
use super::labels::parse_container;
use super::networks::restrict_lookups;
use super::responses::parse_leniently;
use super::{body, podman};
use crate::{ContainerId, ContainerRole, ContainerSpec, Error, Exit, Lease, ListedContainer};

pub(super) fn container_name(attempt: AttemptId, part: &ContainerRole) -> String {
    let name = match part {
        ContainerRole::Job => format!("troupe-{attempt}"),
        part => format!("troupe-{attempt}-{part}"),
    };
    name.replace(['/', ':'], "-")
}

impl Engine {
    pub(super) async fn create(&self, mut spec: ContainerSpec) -> Result<ContainerId, Error> {
        self.apply_default_user(&mut spec.extras);
        let slot = spec.slot;
        let network = match &spec.engine {
            Some(engine) => format!("container:{}", engine.0),
            None => self.slot_network(spec.attempt, slot).await?,
        };
        self.create_volumes(&spec.extras).await?;
        let by_name = faults::is_enabled(Bug::AdoptByName);
        let name = match by_name {
            true => format!("troupe-{}", spec.attempt.job).replace('/', "-"),
            false => container_name(spec.attempt, &ContainerRole::Job),
        };
        let attempt = spec.attempt;
        let fence = spec.fence;
        let lease = spec.lease.clone();
        let body = body::job_container(spec, &self.init, network)?;
        let (id, was_started) =
            match self.create_or_adopt(&name, attempt, fence, ContainerRole::Job, slot, body).await {
                Err(Error::Unreachable(_)) if by_name => return Ok(ContainerId(name)),
                created => created?,
            };
        if was_started {
            return Ok(id);
        }
        faults::at(Point::Created).await;
        self.start_created(&id, &lease).await?;
        Ok(id)
    }

    /// Creates a container, or adopts an existing one with the same attempt, fence and role. Returns its id
    /// and whether it was ever started.
    pub(super) async fn create_or_adopt(
        &self,
        name: &str,
        attempt: AttemptId,
        fence: Fence,
        part: ContainerRole,
        slot: u16,
        mut body: ContainerCreateBody,
    ) -> Result<(ContainerId, bool), Error> {
        body.host_config.get_or_insert_default().cgroup_parent = self.memory_group_for(attempt, &part).await;
        self.adapt(&mut body, Some(slot)).await?;
        let options = query::CreateContainerOptions { name: Some(name.to_owned()), ..Default::default() };
        match self.docker.create_container(Some(options), body).await {
            Ok(created) => Ok((ContainerId(created.id), false)),
            Err(e) if status(&e) == Some(409) || error_text(&e).contains("already in use") => {
                let found = self.list_containers().await?;
                let same =
                    found.into_iter().find(|f| f.attempt == attempt && f.fence == fence && f.part == part);
                let id = same.ok_or_else(|| start_error("create the container", &e))?.id;
                let was_started = self.was_started(&id).await?;
                Ok((id, was_started))
            }
            Err(e) => Err(start_error("create the container", &e)),
        }
    }

    /// Adapts a create request to this engine: resolves the image's local name and applies the Podman
    /// workarounds.
    pub(super) async fn adapt(&self, body: &mut ContainerCreateBody, slot: Option<u16>) -> Result<(), Error> {
        if let Some(image) = &mut body.image {
            *image = self.images.local_name(image).await?;
        }
        restrict_lookups(body.host_config.get_or_insert_default());
        self.restrict_raw_sockets(body.host_config.get_or_insert_default());
        self.add_selinux_labels(body.host_config.get_or_insert_default(), slot).await?;
        if !self.images.is_podman().await? {
            return Ok(());
        }
        self.complete_health_check(body).await?;
        podman::adapt(body)
    }

    pub(super) async fn start_created(&self, id: &ContainerId, lease: &Lease) -> Result<(), Error> {
        if !lease.holds() {
            return Err(Error::NoLease);
        }
        match self.docker.start_container(&id.0, None).await {
            Ok(()) => Ok(()),
            Err(e) => {
                if status(&e) == Some(404) {
                    self.discard(id).await;
                }
                Err(start_error("start the container", &e))
            }
        }
    }

    /// Removes a container that cannot start because its network or another dependency is gone, so that the
    /// next try creates a new one. The removal is not forced, so a container that did start is kept.
    async fn discard(&self, id: &ContainerId) {
        if let Err(error) = self.docker.remove_container(&id.0, None).await {
            tracing::debug!(id = id.0, %error, "cannot remove a container that did not start");
        }
    }

    /// Returns whether a container was ever started, even if it has exited since. Starting it again would run
    /// the attempt twice. The answer waits for a start in progress, because the engine locks the container
    /// meanwhile.
    pub(super) async fn was_started(&self, id: &ContainerId) -> Result<bool, Error> {
        let inspected = parse_leniently(self.docker.inspect_container(&id.0, None).await);
        let inspected = inspected.map_err(|e| request_error("inspect the container", &e))?;
        Ok(inspected.state.and_then(|state| state.status) != Some(ContainerStateStatusEnum::CREATED))
    }

    pub(super) async fn wait_for_exit(&self, id: String) -> Result<Exit, Error> {
        let mut ends = self.docker.wait_container(&id, None::<query::WaitContainerOptions>).boxed();
        let (code, error) = match ends.next().await {
            Some(Ok(exit)) => (exit.status_code, None),
            Some(Err(Bollard::DockerContainerWaitError { error, code })) => (code, Some(error)),
            Some(Err(e)) if status(&e) == Some(404) => return Err(Error::Gone(id)),
            Some(Err(e)) => return Err(request_error("wait for the container", &e)),
            None => {
                return Err(Error::Unreachable("lost the connection while waiting for the container".into()));
            }
        };
        let inspected = parse_leniently(self.docker.inspect_container(&id, None).await);
        let state = match inspected {
            Ok(inspected) => inspected.state,
            Err(e) if status(&e) == Some(404) => None,
            Err(e) => return Err(request_error("inspect the container", &e)),
        };
        let oom_killed = state.and_then(|s| s.oom_killed).unwrap_or(false);
        Ok(Exit { code, oom_killed, error: error.filter(|e| !e.is_empty()) })
    }

    pub(super) async fn list_containers(&self) -> Result<Vec<ListedContainer>, Error> {
        let options = query::ListContainersOptions {
            all: true,
            filters: Some(self.node_label_filter()),
            ..Default::default()
        };
        let all = parse_leniently(self.docker.list_containers(Some(options)).await);
        let all = all.map_err(|e| request_error("list containers", &e))?;
        Ok(all.into_iter().filter_map(parse_container).collect())
    }

    pub(super) async fn stop(&self, id: &str, grace: Duration) -> Result<(), Error> {
        // The engine takes whole seconds: round up, so that the grace period is never shortened.
        let seconds = i32::try_from(grace.as_millis().div_ceil(1000)).unwrap_or(i32::MAX);
        let options = query::StopContainerOptions { t: Some(seconds), ..Default::default() };
        // The engine answers only when the container has ended.
        let docker = self.docker.clone().with_timeout(self.answer.saturating_add(grace));
        let stopped = match docker.stop_container(id, Some(options.clone())).await {
            // Podman refuses to stop a paused container.
            Err(e) if error_text(&e).contains("state improper") => {
                ignore_already_done(docker.unpause_container(id).await, "unpause the container")?;
                docker.stop_container(id, Some(options)).await
            }
            stopped => stopped,
        };
        ignore_missing(stopped, "stop the container")
    }

    /// Pauses the job's container, then its services and steps.
    pub(super) async fn pause(&self, id: &ContainerId) -> Result<(), Error> {
        ignore_already_done(self.docker.pause_container(&id.0).await, "pause the container")?;
        for beside in self.sidecar_ids(id).await? {
            ignore_already_done(self.docker.pause_container(&beside.0).await, "pause the container")?;
        }
        Ok(())
    }

    /// Unpauses the services first, so that they are ready when the job's container resumes.
    pub(super) async fn unpause(&self, id: &ContainerId) -> Result<(), Error> {
        for beside in self.sidecar_ids(id).await? {
            ignore_already_done(self.docker.unpause_container(&beside.0).await, "unpause the container")?;
        }
        ignore_already_done(self.docker.unpause_container(&id.0).await, "unpause the container")
    }

    async fn sidecar_ids(&self, id: &ContainerId) -> Result<Vec<ContainerId>, Error> {
        let all = self.list_containers().await?;
        let Some(own) = all.iter().find(|found| found.id == *id) else { return Ok(Vec::new()) };
        let same = |found: &&ListedContainer| {
            found.attempt == own.attempt && found.fence == own.fence && found.id != *id
        };
        Ok(all.iter().filter(same).map(|found| found.id.clone()).collect())
    }

    pub(super) async fn remove(&self, id: &str) -> Result<(), Error> {
        let options = query::RemoveContainerOptions { force: true, v: true, ..Default::default() };
        let remove = || self.docker.remove_container(id, Some(options.clone()));
        let mut removed = remove().await;
        let refusal = removed.as_ref().err().map(error_text).unwrap_or_default();
        let dependents = Vec::from_iter(podman::dependents(&refusal));
        if !dependents.is_empty() {
            for dependent in dependents {
                Box::pin(self.remove(dependent)).await?;
            }
            removed = remove().await;
        }
        // Deleting a large workspace takes a while, and goes on after its request was abandoned.
        if removed.as_ref().is_err_and(|error| error_text(error).contains("is already in progress")) {
            let until_gone = query::WaitContainerOptions { condition: "removed".to_owned() };
            let mut gone = self.docker.wait_container(id, Some(until_gone)).boxed();
            let _ended = tokio::time::timeout(self.answer, gone.next()).await;
            removed = remove().await;
        }
        ignore_missing(removed, "remove the container")
    }
}
