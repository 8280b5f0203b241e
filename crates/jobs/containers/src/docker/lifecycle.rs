//! Creates, starts, pauses, stops and removes containers.
//!
//! A node may crash at any point and then ask for the same container again. So a container's name follows from its
//! attempt and its role, and one that exists already is *adopted*: used as if it had just been created. A container
//! that was started once is never started again, because that would run the attempt twice.
//!
//! An attempt has one container for the job itself. Its other containers, such as services and container steps, are
//! its *sidecars*. A *slot* is the room for one attempt on the node, and has a network of its own. A *fence* is the
//! index of the log entry that placed the attempt.

use std::time::Duration;

use bollard::errors::Error as Bollard;
use bollard::models::{ContainerCreateBody, ContainerCreateResponse, ContainerStateStatusEnum};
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
use crate::start_ledger::RequestKind;
use crate::{ContainerId, ContainerRole, ContainerSpec, Error, Exit, Lease, ListedContainer};

/// A container that was just created, or adopted from an earlier request.
pub(super) struct CreatedContainer {
    pub(super) id: ContainerId,
    /// Only an adopted container can have been started. It may have exited since.
    pub(super) was_started: bool,
}

pub(super) fn container_name(attempt: AttemptId, role: &ContainerRole) -> String {
    let name = match role {
        ContainerRole::Job => format!("troupe-{attempt}"),
        _ => format!("troupe-{attempt}-{role}"),
    };
    name.replace(['/', ':'], "-")
}

impl Engine {
    /// Creates or adopts the job's own container, and starts it unless it was started before.
    pub(super) async fn start_job_container(&self, mut spec: ContainerSpec) -> Result<ContainerId, Error> {
        let ContainerSpec { attempt, fence, slot, .. } = spec;
        let lease = spec.lease.clone();

        self.apply_default_user(&mut spec.extras);
        let network = match &spec.engine {
            // A job with its own Docker engine shares the network of that engine's container.
            Some(job_engine) => format!("container:{}", job_engine.0),
            None => self.slot_network(attempt, slot).await?,
        };
        self.create_volumes(&spec.extras).await?;

        // Tests plant this bug to prove that they find it: all attempts of a job then share one container.
        let has_planted_bug = faults::is_enabled(Bug::AdoptByName);
        let name = if has_planted_bug {
            format!("troupe-{}", attempt.job).replace('/', "-")
        } else {
            container_name(attempt, &ContainerRole::Job)
        };

        let body = body::job_container(spec, &self.init, network)?;
        let created = self.create_or_adopt(&name, attempt, fence, ContainerRole::Job, slot, body).await;
        // With the planted bug, an earlier attempt's container has the name. The conflict is reported as `Unreachable`,
        // and the bug then uses the earlier container.
        if has_planted_bug && matches!(created, Err(Error::Unreachable(_))) {
            return Ok(ContainerId(name));
        }

        let container = created?;
        if !container.was_started {
            // Tests can crash or stall the node here, between creation and start.
            faults::at(Point::Created).await;
            self.start_created(&container.id, &lease).await?;
        }
        Ok(container.id)
    }

    /// Creates a container, or adopts an existing one with the same attempt, fence and role.
    pub(super) async fn create_or_adopt(
        &self,
        name: &str,
        attempt: AttemptId,
        fence: Fence,
        role: ContainerRole,
        slot: u16,
        mut body: ContainerCreateBody,
    ) -> Result<CreatedContainer, Error> {
        body.host_config.get_or_insert_default().cgroup_parent = self.memory_group_for(attempt, &role).await;
        self.adapt(&mut body, Some(slot)).await?;

        let name_conflict = match self.create_container(Some(name), body).await {
            Ok(created) => return Ok(CreatedContainer { id: ContainerId(created.id), was_started: false }),
            Err(error) if is_name_taken(&error) => error,
            Err(error) => return Err(self.assign_blame(start_error("create the container", &error)).await),
        };

        let is_wanted = |listed: &ListedContainer| {
            // `part` is the listed container's role.
            listed.attempt == attempt && listed.fence == fence && listed.part == role
        };
        let Some(existing) = self.list_containers().await?.into_iter().find(is_wanted) else {
            return Err(start_error("create the container", &name_conflict));
        };
        let was_started = self.was_started(&existing.id).await?;
        Ok(CreatedContainer { id: existing.id, was_started })
    }

    /// Adapts a create request to this engine: resolves the image's local name, adds the node's restrictions, and
    /// applies the Podman workarounds.
    pub(super) async fn adapt(&self, body: &mut ContainerCreateBody, slot: Option<u16>) -> Result<(), Error> {
        if let Some(image) = &mut body.image {
            *image = self.images.local_name(image).await?;
        }

        let host_config = body.host_config.get_or_insert_default();
        restrict_lookups(host_config);
        self.restrict_raw_sockets(host_config);
        self.add_selinux_labels(host_config, slot).await?;

        if self.images.is_podman().await? {
            self.complete_health_check(body).await?;
            podman::adapt(body)?;
        }
        Ok(())
    }

    /// Starts a container that has never run, if the node still has its lease: its time-limited right to run jobs.
    pub(super) async fn start_created(&self, id: &ContainerId, lease: &Lease) -> Result<(), Error> {
        // Check as late as possible. The node may have been suspended since it accepted the attempt, and the cluster
        // may have given the job to another node meanwhile.
        if !lease.holds() {
            return Err(Error::NoLease);
        }

        if let Err(error) = self.start_container(&id.0).await {
            if is_not_found(&error) {
                self.discard(id).await;
            }
            return Err(self.assign_blame(start_error("start the container", &error)).await);
        }
        Ok(())
    }

    pub(super) async fn create_container(
        &self,
        name: Option<&str>,
        body: ContainerCreateBody,
    ) -> Result<ContainerCreateResponse, Bollard> {
        let options = name
            .map(|name| query::CreateContainerOptions { name: Some(name.to_owned()), ..Default::default() });
        self.starts.observe(RequestKind::Creation, self.docker.create_container(options, body)).await
    }

    pub(super) async fn start_container(&self, id: &str) -> Result<(), Bollard> {
        self.starts.observe(RequestKind::Start, self.docker.start_container(id, None)).await
    }

    /// Removes a container that cannot start because its network or another dependency is gone, so that the
    /// next try creates a new one. The removal is not forced, so a container that did start is kept.
    async fn discard(&self, id: &ContainerId) {
        if let Err(error) = self.docker.remove_container(&id.0, None).await {
            tracing::debug!(id = id.0, %error, "cannot remove a container that did not start");
        }
    }

    /// Returns whether a container was ever started, even if it has exited since. If a start is in progress, the
    /// engine answers only after it, because it locks the container meanwhile.
    pub(super) async fn was_started(&self, id: &ContainerId) -> Result<bool, Error> {
        let answer = parse_leniently(self.docker.inspect_container(&id.0, None).await);
        let container = answer.map_err(|error| request_error("inspect the container", &error))?;

        Ok(container.state.and_then(|state| state.status) != Some(ContainerStateStatusEnum::CREATED))
    }

    pub(super) async fn wait_for_exit(&self, id: String) -> Result<Exit, Error> {
        let mut exits = self.docker.wait_container(&id, None::<query::WaitContainerOptions>).boxed();
        let (code, engine_message) = match exits.next().await {
            Some(Ok(exit)) => (exit.status_code, None),
            // bollard reports an exit code above 0 as an error.
            Some(Err(Bollard::DockerContainerWaitError { error, code })) => (code, Some(error)),
            Some(Err(error)) if is_not_found(&error) => return Err(Error::Gone(id)),
            Some(Err(error)) => return Err(request_error("wait for the container", &error)),
            None => {
                return Err(Error::Unreachable("lost the connection while waiting for the container".into()));
            }
        };

        let oom_killed = self.was_oom_killed(&id).await?;
        Ok(Exit { code, oom_killed, error: engine_message.filter(|message| !message.is_empty()) })
    }

    /// Returns false for a container that has been removed.
    async fn was_oom_killed(&self, id: &str) -> Result<bool, Error> {
        match parse_leniently(self.docker.inspect_container(id, None).await) {
            Ok(container) => Ok(container.state.and_then(|state| state.oom_killed).unwrap_or(false)),
            Err(error) if is_not_found(&error) => Ok(false),
            Err(error) => Err(request_error("inspect the container", &error)),
        }
    }

    /// Lists this node's containers, including stopped ones.
    pub(super) async fn list_containers(&self) -> Result<Vec<ListedContainer>, Error> {
        let options = query::ListContainersOptions {
            all: true,
            filters: Some(self.node_label_filter()),
            ..Default::default()
        };
        let answer = parse_leniently(self.docker.list_containers(Some(options)).await);
        let summaries = answer.map_err(|error| request_error("list containers", &error))?;

        Ok(summaries.into_iter().filter_map(parse_container).collect())
    }

    pub(super) async fn ping(&self) -> Result<(), Error> {
        self.docker.ping().await.map(drop).map_err(|error| request_error("answer a ping", &error))
    }

    /// Sends TERM, and KILL after the grace period.
    pub(super) async fn stop(&self, id: &str, grace: Duration) -> Result<(), Error> {
        // The engine takes whole seconds: round up, so that the grace period is never shortened.
        let seconds = i32::try_from(grace.as_millis().div_ceil(1000)).unwrap_or(i32::MAX);
        let options = query::StopContainerOptions { t: Some(seconds), ..Default::default() };

        // The engine answers only when the container has ended, so the timeout includes the grace period.
        let docker = self.docker.clone().with_timeout(self.answer_timeout.saturating_add(grace));
        let stopped = match docker.stop_container(id, Some(options.clone())).await {
            // Podman refuses to stop a paused container.
            Err(error) if error_text(&error).contains("state improper") => {
                ignore_already_done(docker.unpause_container(id).await, "unpause the container")?;
                docker.stop_container(id, Some(options)).await
            }
            stopped => stopped,
        };
        ignore_missing(stopped, "stop the container")
    }

    /// Pauses the job's container, then its sidecars.
    pub(super) async fn pause(&self, id: &ContainerId) -> Result<(), Error> {
        ignore_already_done(self.docker.pause_container(&id.0).await, "pause the container")?;

        for sidecar in self.sidecar_ids(id).await? {
            ignore_already_done(self.docker.pause_container(&sidecar.0).await, "pause the container")?;
        }
        Ok(())
    }

    /// Unpauses the sidecars first, so that the services are ready when the job's container resumes.
    pub(super) async fn unpause(&self, id: &ContainerId) -> Result<(), Error> {
        for sidecar in self.sidecar_ids(id).await? {
            ignore_already_done(self.docker.unpause_container(&sidecar.0).await, "unpause the container")?;
        }

        ignore_already_done(self.docker.unpause_container(&id.0).await, "unpause the container")
    }

    /// Returns the other containers of the job's attempt, such as its services and container steps.
    async fn sidecar_ids(&self, job_id: &ContainerId) -> Result<Vec<ContainerId>, Error> {
        let all = self.list_containers().await?;
        let Some(job) = all.iter().find(|listed| listed.id == *job_id) else { return Ok(Vec::new()) };

        let is_sidecar = |listed: &&ListedContainer| {
            listed.attempt == job.attempt && listed.fence == job.fence && listed.id != *job_id
        };
        Ok(all.iter().filter(is_sidecar).map(|listed| listed.id.clone()).collect())
    }

    /// Removes a container by force, with its anonymous volumes.
    pub(super) async fn remove(&self, id: &str) -> Result<(), Error> {
        let options = query::RemoveContainerOptions { force: true, v: true, ..Default::default() };
        let request_removal = || self.docker.remove_container(id, Some(options.clone()));
        let mut removed = request_removal().await;

        // Podman refuses while other containers share this one's network, and its error names them.
        let refusal = removed.as_ref().err().map(error_text).unwrap_or_default();
        let dependents = Vec::from_iter(podman::dependents(&refusal));
        if !dependents.is_empty() {
            for dependent in dependents {
                Box::pin(self.remove(dependent)).await?;
            }
            removed = request_removal().await;
        }

        // An earlier request may have been abandoned while the engine is still deleting a large workspace.
        if removed.as_ref().is_err_and(|error| error_text(error).contains("is already in progress")) {
            let until_gone = query::WaitContainerOptions { condition: "removed".to_owned() };
            let mut gone = self.docker.wait_container(id, Some(until_gone)).boxed();
            // However the wait ends, the next request tells whether the container is gone.
            let _ended = tokio::time::timeout(self.answer_timeout, gone.next()).await;
            removed = request_removal().await;
        }

        ignore_missing(removed, "remove the container")
    }
}

fn is_not_found(error: &Bollard) -> bool {
    status(error) == Some(404)
}

fn is_name_taken(error: &Bollard) -> bool {
    status(error) == Some(409) || error_text(error).contains("already in use")
}
