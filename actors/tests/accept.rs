//! Tests the checks before a step starts: whether the attempt is still placed here, and whether the
//! machine can run it.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use actors::replica::Replica;
use containers::{ContainerEngine, ContainerId, ContainerSpec, Error, Exit, FakeEngine, ListedContainer};
use domain::{JobState, Outcome, Reply, Requirements};
use futures::future::BoxFuture;
use state_machine::Command;

use crate::support::rig::{Kind, Rig, run, spec};

#[tokio::test]
async fn attempt_with_withdrawn_placement_does_not_start() {
    let rig = Rig::new(Kind::Processes, 41, &spec(vec![run("echo > ran")]));
    let reason = "its node was slow".to_owned();
    let reply = rig.copy.apply(Command::from(state_machine::Unplace {
        attempt: rig.attempt,
        fence: rig.fence,
        reason,
    }));
    assert_eq!(reply, Reply::Done);
    let finished = rig.finish().await;
    assert_eq!(finished.outcome, Outcome::Lost, "{finished:?}");
    assert!(finished.reason.contains("stale fence"), "{}", finished.reason);
    assert!(!rig.file("workspace/ran").exists());
}

#[tokio::test]
async fn placement_cannot_be_withdrawn_once_its_first_step_may_run() {
    let rig = Rig::new(Kind::Processes, 42, &spec(vec![run("echo > ready; sleep 600")]));
    let mut running = rig.begin(false);
    rig.appears("workspace/ready").await;
    assert_eq!(rig.copy.state().jobs.get(&rig.attempt.job).map(|job| job.state), Some(JobState::Running));
    let reason = "its node was slow".to_owned();
    let reply = rig.copy.apply(Command::from(state_machine::Unplace {
        attempt: rig.attempt,
        fence: rig.fence,
        reason,
    }));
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
        let mut rig = Rig::new(Kind::Processes, 44, &steps);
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

/// An executor whose starts fail with this error until the image was pulled twice.
struct Lacking(FakeEngine, fn() -> Error, AtomicU32);

impl ContainerEngine for Lacking {
    fn path_in_job(&self, directory: &Path, inside: &str) -> PathBuf {
        self.0.path_in_job(directory, inside)
    }
    fn ensure_image(&self, image: &str) -> BoxFuture<'_, Result<(), Error>> {
        self.2.fetch_add(1, Ordering::Relaxed);
        self.0.ensure_image(image)
    }
    fn start(&self, spec: ContainerSpec) -> BoxFuture<'_, Result<ContainerId, Error>> {
        match self.2.load(Ordering::Relaxed) {
            0 | 1 => Box::pin(std::future::ready(Err(self.1()))),
            _ => self.0.start(spec),
        }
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
    fn list(&self) -> BoxFuture<'_, Result<Vec<ListedContainer>, Error>> {
        self.0.list()
    }
}

#[tokio::test]
async fn machine_failure_loses_the_attempt_and_does_not_fail_the_job() {
    let steps = spec(vec![run("true")]);
    let error = || Error::Machine { action: "create the network", why: "no more address pools".into() };
    let rig = Rig::on(43, &steps, |_, init| Arc::new(Lacking(FakeEngine::new(init), error, 0.into())));
    let finished = rig.finish().await;
    assert_eq!(finished.outcome, Outcome::Lost, "{finished:?}");
    assert!(finished.reason.contains("no more address pools"), "{}", finished.reason);
}

#[tokio::test]
async fn image_that_another_node_has_evicted_is_pulled_again() {
    let steps = spec(vec![run("true")]);
    let error = || Error::ImageGone("No such image".to_owned());
    let rig = Rig::on(44, &steps, |_, init| Arc::new(Lacking(FakeEngine::new(init), error, 0.into())));
    let finished = rig.finish().await;
    assert_eq!(finished.outcome, Outcome::Succeeded, "{finished:?}");
}
