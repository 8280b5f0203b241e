//! Puts the containers of an attempt below one control group, which has their common memory limit.

use std::collections::HashMap;
use std::time::Duration;

use bollard::models::{ContainerInspectResponse, HostConfigCgroupnsModeEnum};
use common::size::MIB;
use domain::{AttemptId, Resources};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use sha2::{Digest, Sha256};

use super::DockerEngine;
use super::body::cpu_shares;
use super::classify_error::{excerpt, request_error};
use super::engine::Engine;
use super::host_script::HOST_ROOT;
use super::labels::NODE;
use super::lifecycle::container_name;
use super::memory_gauge::MemoryGauge;
use super::responses::parse_leniently;
use crate::{ContainerRole, Error, MemoryEngine, MemoryReading};

const SCRIPT: &str = include_str!("memory_group.sh");
const ACTION: &str = "change the control group of a job";

impl Engine {
    /// The name has no dash, which systemd would read as a further level.
    pub(super) fn memory_group_name(&self, attempt: AttemptId) -> String {
        format!("troupe_{:.24}", hex::encode(Sha256::digest(format!("{} {attempt}", self.node))))
    }

    /// Returns the group in which a new container of the attempt belongs.
    pub(super) async fn memory_group_for(&self, attempt: AttemptId, role: &ContainerRole) -> Option<String> {
        let known = self.memory_groups.lock().await.get(&attempt).cloned();
        match role {
            // Its daemon moves below the job's container by itself, and its helper must outlive the daemon.
            ContainerRole::RootlessEngine => None,
            // Only steps start beside containers from before a restart of the node.
            ContainerRole::Step(_) if known.is_none() => {
                let job = self.inspect(&container_name(attempt, &ContainerRole::Job)).await.ok()?;
                self.adopt_memory_group(attempt, &job).await
            }
            _ => known.flatten(),
        }
    }

    /// Remembers and returns the group of one of the attempt's containers, if it is in one.
    pub(super) async fn adopt_memory_group(
        &self,
        attempt: AttemptId,
        container: &ContainerInspectResponse,
    ) -> Option<String> {
        let parent = container.host_config.as_ref()?.cgroup_parent.clone();
        let parent = parent.filter(|parent| parent.contains(&self.memory_group_name(attempt)))?;
        self.memory_groups.lock().await.insert(attempt, Some(parent.clone()));
        Some(parent)
    }

    pub(super) async fn inspect(&self, container: &str) -> Result<ContainerInspectResponse, Error> {
        let inspected = parse_leniently(self.docker.inspect_container(container, None).await);
        inspected.map_err(|e| request_error("inspect the container", &e))
    }

    async fn create_memory_group(&self, attempt: AttemptId, size: Resources) -> Result<(), Error> {
        self.memory_groups.lock().await.insert(attempt, None);
        let name = self.memory_group_name(attempt);
        let bytes = u64::from(size.memory_mib) * MIB;
        let output = self.run_group_script(&name, &format!("create {name} {bytes}"), size.cpu_millis).await?;
        let parent = output.lines().find_map(|line| line.strip_prefix("parent "));
        let parent = parent.ok_or_else(|| Error::Refused { action: ACTION, why: excerpt(&output) })?;
        self.memory_groups.lock().await.insert(attempt, Some(parent.to_owned()));
        Ok(())
    }

    pub(super) async fn remove_memory_group(&self, attempt: AttemptId) -> Result<(), Error> {
        self.adopt_earlier_groups().await?;
        let name = self.memory_group_name(attempt);
        let is_known = self.memory_groups.lock().await.contains_key(&attempt);
        // If the node ended while it created the group, only the helper container tells of it.
        if !is_known && self.inspect(&name).await.is_err() {
            return Ok(());
        }
        for container in self.list_containers().await?.iter().filter(|one| one.attempt == attempt) {
            self.stop(&container.id.0, Duration::ZERO).await?;
        }
        let removed = self.run_group_script(&name, &format!("remove {name}"), 0).await;
        self.memory_groups.lock().await.remove(&attempt);
        removed.map(drop)
    }

    /// Finds the groups from before a restart of the node, once. Their attempts may have ended meanwhile.
    async fn adopt_earlier_groups(&self) -> Result<(), Error> {
        let adopt = || async {
            for container in self.list_containers().await? {
                // Another attempt may be removing its container.
                if let Ok(inspected) = self.inspect(&container.id.0).await {
                    self.adopt_memory_group(container.attempt, &inspected).await;
                }
            }
            Ok::<(), Error>(())
        };
        Box::pin(self.has_adopted_groups.get_or_try_init(adopt)).await.copied()
    }

    /// Lists the attempts of this node that have a group.
    pub(super) async fn attempts_with_groups(&self) -> Result<Vec<AttemptId>, Error> {
        self.adopt_earlier_groups().await?;
        Ok(self.memory_groups.lock().await.keys().copied().collect())
    }

    /// The script gives a new group its own CPU weight, because only the runtime knows how it converts Docker's shares.
    async fn run_group_script(&self, name: &str, arguments: &str, cpu_millis: u32) -> Result<String, Error> {
        let mut capabilities = vec!["DAC_OVERRIDE"];
        // Moving Podman's monitors to another cpuset counts as a change of their scheduling.
        capabilities.extend(self.images.is_podman().await?.then_some("SYS_NICE"));
        let mut body = self.host_script_body(format!("set -- {arguments}\n{SCRIPT}"), &capabilities);
        body.labels = Some(HashMap::from([(NODE.to_owned(), self.node.to_string())]));
        let host = body.host_config.get_or_insert_default();
        host.binds.get_or_insert_default().push(format!("/sys/fs/cgroup:{HOST_ROOT}/sys/fs/cgroup"));
        host.cpu_shares = (cpu_millis > 0).then(|| cpu_shares(cpu_millis));
        host.cgroupns_mode = Some(HostConfigCgroupnsModeEnum::HOST);
        // systemctl talks only to a process that it can see, and Docker's profile for AppArmor allows no D-Bus.
        host.pid_mode = Some("host".to_owned());
        host.security_opt = Some(vec!["apparmor=unconfined".to_owned()]);
        let script = Box::pin(self.run_host_script(name, ACTION, body));
        match tokio::time::timeout(self.answer_timeout, script).await {
            Ok(output) => output,
            Err(_) => {
                self.remove(name).await?;
                Err(Error::Machine { action: ACTION, why: "its helper container timed out".into() })
            }
        }
    }
}

impl MemoryEngine for DockerEngine {
    fn create_group(&self, attempt: AttemptId, size: Resources) -> BoxFuture<'_, Result<(), Error>> {
        async move { self.engine()?.create_memory_group(attempt, size).await }.boxed()
    }

    fn remove_group(&self, attempt: AttemptId) -> BoxFuture<'_, Result<(), Error>> {
        async move { self.engine()?.remove_memory_group(attempt).await }.boxed()
    }

    fn measure(&self, attempt: AttemptId, may_have_sidecars: bool) -> BoxStream<'_, MemoryReading> {
        let gauge = MemoryGauge::new(attempt, may_have_sidecars);
        futures::stream::unfold(gauge, move |mut gauge| async move {
            Some((gauge.next_reading(self).await, gauge))
        })
        .boxed()
    }
}
