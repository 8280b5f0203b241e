//! Measures the memory of an attempt's containers from outside, because a job can forge the readings of its init.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bollard::query_parameters as query;
use domain::AttemptId;
use futures::StreamExt;

use super::DockerEngine;
use super::classify_error::request_error;
use super::engine::Engine;
use crate::{ContainerId, ContainerRole, Error, ListedState, MemoryReading};

const KERNEL_INTERVAL: Duration = Duration::from_millis(100);
/// Asking the engine costs far more than reading a file.
const ENGINE_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct MemoryGauge {
    attempt: AttemptId,
    may_have_sidecars: bool,
    /// The statistics of a control group with the whole attempt. A node in a container sees none.
    file: Option<PathBuf>,
    /// The count of the last reading. The kernel never lowers it.
    kills: Option<u64>,
}

impl MemoryGauge {
    pub(super) fn new(attempt: AttemptId, may_have_sidecars: bool) -> Self {
        Self { attempt, may_have_sidecars, file: None, kills: None }
    }

    pub(super) async fn next_reading(&mut self, docker: &DockerEngine) -> MemoryReading {
        loop {
            tokio::time::sleep(if self.file.is_some() { KERNEL_INTERVAL } else { ENGINE_INTERVAL }).await;
            if let Some(reading) = self.read_group() {
                return reading;
            }
            self.file = None;
            match self.ask_engine(docker).await {
                Ok(bytes) => return MemoryReading { bytes, was_killed_below_limit: false },
                Err(error) => tracing::debug!(%error, "cannot measure the memory of an attempt; retrying"),
            }
        }
    }

    fn read_group(&mut self) -> Option<MemoryReading> {
        let statistics = self.file.as_deref()?;
        let bytes = read_statistics(statistics)?;
        let events = fs::read_to_string(statistics.with_file_name("memory.events")).unwrap_or_default();

        let kills = kills_below_limit(&events);
        let before = std::mem::replace(&mut self.kills, kills);
        Some(MemoryReading { bytes, was_killed_below_limit: before.is_some() && kills > before })
    }

    /// Also looks for the file that makes further questions needless.
    async fn ask_engine(&mut self, docker: &DockerEngine) -> Result<u64, Error> {
        let engine = docker.engine()?;
        let mut containers = engine.list_containers().await?;
        containers.retain(|one| {
            // The daemon of a rootless engine counts as a part of the job's container.
            one.attempt == self.attempt
                && one.part != ContainerRole::RootlessEngine
                && matches!(one.state, ListedState::Running | ListedState::Paused)
        });
        let Some(first) = containers.first() else { return Ok(0) };
        let file = self.find_file(engine, &first.id).await?;
        if let Some(bytes) = file.as_deref().and_then(read_statistics) {
            self.file = file;
            return Ok(bytes);
        }
        let readings = containers.iter().map(|one| ask_statistics(engine, &one.id));
        Ok(futures::future::try_join_all(readings).await?.into_iter().sum())
    }

    async fn find_file(&self, engine: &Engine, id: &ContainerId) -> Result<Option<PathBuf>, Error> {
        let container = engine.inspect(&id.0).await?;
        let name = match engine.adopt_memory_group(self.attempt, &container).await {
            Some(_) => engine.memory_group_name(self.attempt),
            None if self.may_have_sidecars => return Ok(None),
            None => id.0.clone(),
        };
        let groups =
            container.state.and_then(|state| fs::read_to_string(format!("/proc/{}/cgroup", state.pid?)).ok());
        Ok(groups.and_then(|groups| statistics_file(&groups, &name)))
    }
}

/// Finds the group with `name` in its name, among those that contain a process. `groups` is its `/proc/PID/cgroup`.
fn statistics_file(groups: &str, name: &str) -> Option<PathBuf> {
    let own = match groups.lines().find_map(|line| line.split_once(":memory:")) {
        Some((_, path)) => format!("/sys/fs/cgroup/memory{path}"),
        None => format!("/sys/fs/cgroup{}", groups.lines().find_map(|line| line.strip_prefix("0::"))?),
    };
    let group = Path::new(&own).ancestors().filter(|group| group.to_string_lossy().contains(name)).last()?;
    Some(group.join("memory.stat"))
}

fn read_statistics(file: &Path) -> Option<u64> {
    let text = fs::read_to_string(file).ok()?;
    used_bytes(|name| counter(&text, name))
}

fn counter(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

/// Reads `memory.events`, which only version 2 has. `oom_kill` counts the kills for any limit, also for the machine's.
/// `oom` counts how often the group, or one below it, has failed at its own limit.
fn kills_below_limit(events: &str) -> Option<u64> {
    counter(events, "oom_kill").filter(|_| counter(events, "oom") == Some(0))
}

async fn ask_statistics(engine: &Engine, id: &ContainerId) -> Result<u64, Error> {
    let options = query::StatsOptions { stream: false, one_shot: true };
    let answer = engine.docker.stats(&id.0, Some(options)).boxed().next().await.transpose();
    let answer = answer.map_err(|e| request_error("measure the container", &e))?;
    let memory = answer.and_then(|answer| answer.memory_stats).unwrap_or_default();
    // Podman reports only the sum.
    Ok(used_bytes(|name| memory.stats.as_ref()?.get(name).copied()).or(memory.usage).unwrap_or(0))
}

/// Adds up what the kernel cannot drop, under the names of version 1 or 2. Its lists of anonymous pages include
/// shared memory.
fn used_bytes(field: impl Fn(&str) -> Option<u64>) -> Option<u64> {
    let lists = ["active_anon", "inactive_anon", "unevictable"];
    let pages: Option<u64> =
        lists.into_iter().map(|name| field(&format!("total_{name}")).or_else(|| field(name))).sum();
    // Only version 2 tells the kernel's buffers from its caches of file names, which fill any limit.
    let or_zero = |name: &str| field(name).unwrap_or(0);
    Some(pages? + or_zero("kernel").saturating_sub(or_zero("slab_reclaimable")) + or_zero("sock"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kill_for_the_machine_is_told_from_one_at_the_own_limit() {
        for (events, expected) in [
            ("max 0\noom 0\noom_kill 1\n", Some(1)),
            ("max 9\noom 1\noom_kill 1\n", None),
            ("max 0\noom 0\noom_kill 0\n", Some(0)),
            ("", None),
        ] {
            assert_eq!(kills_below_limit(events), expected, "{events}");
        }
    }

    #[test]
    fn group_is_found_under_both_versions_and_drivers() {
        for (groups, expected) in [
            ("5:pids:/x\n4:memory:/docker/troupe_1/abc\n0::/", Some("memory/docker/troupe_1")),
            ("0::/docker/troupe_1/abc/troupe_1", Some("docker/troupe_1")),
            ("0::/a.slice/a-troupe_1.slice/docker-abc.scope", Some("a.slice/a-troupe_1.slice")),
            ("0::/user.slice", None),
        ] {
            let expected = expected.map(|group| PathBuf::from(format!("/sys/fs/cgroup/{group}/memory.stat")));
            assert_eq!(statistics_file(groups, "troupe_1"), expected);
        }
    }
}
