//! Tests the checks before a container starts: whether the attempt is still placed here, and whether the
//! machine can run it.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use actors::replica::Replica;
use containers::{ContainerId, ContainerSpec, Error, Executor, Exit, FakeExecutor, Found};
use domain::{Command, JobState, Outcome, Reply, Requirements};
use futures::future::BoxFuture;

use crate::support::rig::{Kind, Rig, run, spec};

#[tokio::test]
async fn attempt_with_withdrawn_placement_does_not_start() {
    let rig = Rig::new(Kind::Processes, 41, &spec(vec![run("echo > ran")])).unwrap();
    let reason = "its node was slow".to_owned();
    let reply = rig.copy.apply(Command::Unplace { attempt: rig.attempt, fence: rig.fence, reason });
    assert_eq!(reply, Reply::Done);
    let finished = rig.finish().await;
    assert_eq!(finished.outcome, Outcome::Lost, "{finished:?}");
    assert!(finished.reason.contains("stale fence"), "{}", finished.reason);
    assert!(rig.containers().await.is_empty() && !rig.file("workspace/ran").exists());
}

#[tokio::test]
async fn placement_cannot_be_withdrawn_once_its_container_may_run() {
    let rig = Rig::new(Kind::Processes, 42, &spec(vec![run("echo > ready; sleep 600")])).unwrap();
    let running = rig.begin(false);
    rig.appears("workspace/ready").await;
    assert_eq!(rig.copy.state().jobs.get(&rig.attempt.job).map(|job| job.state), Some(JobState::Running));
    let reason = "its node was slow".to_owned();
    let reply = rig.copy.apply(Command::Unplace { attempt: rig.attempt, fence: rig.fence, reason });
    assert!(matches!(reply, Reply::Refused(_)), "{reply:?}");
    running.kill.cancel();
    running.end().await;
}

#[tokio::test]
async fn attempt_starts_only_if_it_can_have_its_devices() {
    for (kind, from_fork, outcome, reason) in [
        ("null", false, Outcome::Succeeded, ""),
        ("null", true, Outcome::Failed, "node.devices.null.forks is false"),
        ("removed", false, Outcome::Lost, "node.devices.removed no longer lists it"),
    ] {
        let steps = spec(vec![run("echo > ran")]);
        let mut rig = Rig::new(Kind::Processes, 44, &steps).unwrap();
        rig.require(
            &steps,
            Requirements { devices: [(kind.into(), 1)].into(), ..Requirements::default() },
            from_fork,
        );
        let finished = rig.finish().await;
        assert!(finished.outcome == outcome && finished.reason.contains(reason), "{finished:?}");
        assert_eq!(rig.file("workspace/ran").exists(), outcome == Outcome::Succeeded);
    }
}

/// An executor on a machine without free network addresses.
struct Lacking(FakeExecutor);

impl Executor for Lacking {
    fn seen(&self, directory: &Path, inside: &str) -> PathBuf {
        self.0.seen(directory, inside)
    }
    fn ensure_image(&self, image: &str) -> BoxFuture<'_, Result<(), Error>> {
        self.0.ensure_image(image)
    }
    fn start(&self, _: ContainerSpec) -> BoxFuture<'_, Result<ContainerId, Error>> {
        let lacking =
            Error::Machine { action: "create the network", why: "no more address pools".to_owned() };
        Box::pin(std::future::ready(Err(lacking)))
    }
    fn wait(&self, id: &ContainerId) -> BoxFuture<'_, Result<Exit, Error>> {
        self.0.wait(id)
    }
    fn pause(&self, id: &ContainerId) -> BoxFuture<'_, Result<(), Error>> {
        self.0.pause(id)
    }
    fn unpause(&self, id: &ContainerId) -> BoxFuture<'_, Result<(), Error>> {
        self.0.unpause(id)
    }
    fn stop(&self, id: &ContainerId, grace: Duration) -> BoxFuture<'_, Result<(), Error>> {
        self.0.stop(id, grace)
    }
    fn remove(&self, id: &ContainerId) -> BoxFuture<'_, Result<(), Error>> {
        self.0.remove(id)
    }
    fn forget_slots(&self, _: u16) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(std::future::ready(Ok(())))
    }
    fn list(&self) -> BoxFuture<'_, Result<Vec<Found>, Error>> {
        self.0.list()
    }
}

#[tokio::test]
async fn machine_failure_loses_the_attempt_and_does_not_fail_the_job() {
    let steps = spec(vec![run("true")]);
    let rig = Rig::on(43, &steps, |_, init| Arc::new(Lacking(FakeExecutor::new(init))));
    let finished = rig.finish().await;
    assert_eq!(finished.outcome, Outcome::Lost, "{finished:?}");
    assert!(finished.reason.contains("no more address pools"), "{}", finished.reason);
}
