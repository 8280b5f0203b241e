//! The removal of networks and volumes, when the engine refuses.

use std::time::Duration;

use common::tasks::{Task, TaskBoard};
use containers::eviction::{Budget, EvictionPass};
use containers::{ContainerEngine, DockerOptions, RemovalError, SidecarEngine};
use domain::RepoId;
use hyper::Method;

use super::{LONG, Result, Say, Stub};

#[tokio::test]
async fn endpoint_is_disconnected_only_when_its_container_is_gone() -> Result {
    let stub = Stub::new(LONG)?;
    stub.says(Method::GET, "/networks", Say::This(200, r#"[{"Name":"troupe-0000000000000001-slot-0"}]"#));
    stub.says(Method::GET, "-slot-0", Say::This(200, r#"{"Containers":{"ep-1":{"Name":"job"}}}"#));
    stub.says(Method::POST, "/disconnect", Say::This(200, ""));
    for (status, calls) in [(200, 0), (500, 0), (404, 1)] {
        stub.says(Method::GET, "/containers/job/json", Say::This(status, r#"{"message":"so it is"}"#));
        stub.executor.forget_slots(0).await?;
        assert_eq!([stub.count("/disconnect"), stub.count("DELETE")], [calls; 2]);
    }
    Ok(())
}

#[tokio::test]
async fn removal_of_everything_names_the_step_that_gets_no_answer() -> Result {
    let stub = Stub::new(LONG)?;
    stub.says(Method::DELETE, "-guard", Say::Nothing);
    let error = stub.executor.remove_all(Duration::from_secs(1)).await.unwrap_err();
    assert!(matches!(error, RemovalError::Stalled { .. }), "{error}");
    let expected = "timed out after 1 s waiting for the engine to remove the container troupe-";
    assert!(error.to_string().starts_with(expected), "{error}");
    Ok(())
}

/// Runs two passes, because a volume counts as just used in the first. Returns the failing tasks with their errors.
async fn failures(options: DockerOptions, keeps_volumes: bool) -> Result<Vec<(Task, String)>> {
    let stub = Stub::with(options)?;
    let volumes = format!(
        r#"{{"Volumes":[{{"Name":"data","Driver":"local","Mountpoint":"","Scope":"local","Options":{{}},
        "Labels":{{"troupe.repo":"{}"}}}}]}}"#,
        RepoId(1)
    );
    stub.says(Method::GET, "/info", Say::This(200, r#"{"DockerRootDir":"/"}"#));
    stub.says(Method::GET, "/images/json", Say::This(200, "[]"));
    stub.says(Method::GET, "/containers/json", Say::This(200, "[]"));
    stub.says(Method::GET, "/volumes", Say::This(200, volumes.leak()));
    stub.says(Method::DELETE, "/volumes/data", Say::This(500, r#"{"message":"read-only"}"#));
    let tasks = TaskBoard::default();
    let pass = EvictionPass {
        needed_images: &[],
        keeps_volumes: &|_, _| keeps_volumes,
        mirror_bytes: 0,
        removed: &drop,
        tasks: &tasks,
    };
    for _ in 0..2 {
        stub.executor.evict(pass).await?;
    }
    let failing = tasks.statuses().into_iter().filter(|status| status.outage.is_some());
    Ok(failing.filter_map(|status| Some((status.task, status.error?.1))).collect())
}

#[tokio::test]
async fn failures_within_an_eviction_pass_reach_the_board_and_kept_volumes_are_not_tried() -> Result {
    let roomy = Budget { bytes: Some(u64::MAX), low: Some(0), reserve: 0, grace: Duration::ZERO };
    let low = || DockerOptions { budget: Budget { reserve: u64::MAX, ..roomy }, ..DockerOptions::default() };
    assert_eq!(failures(low(), true).await?, []);
    let file = tempfile::NamedTempFile::new()?;
    for (options, keeps_volumes, task, subject) in [
        (low(), false, Task::Eviction, "data: "),
        (DockerOptions { budget: roomy, ..low() }, false, Task::DiskBudget, "sizes of volumes: "),
        (
            DockerOptions { ledger: Some(file.path().join("brought")), ..low() },
            true,
            Task::DiskBudget,
            "list of",
        ),
    ] {
        let found = failures(options, keeps_volumes).await?;
        assert!(
            matches!(&found[..], [(one, error)] if *one == task && error.starts_with(subject)),
            "{found:?}"
        );
    }
    Ok(())
}
