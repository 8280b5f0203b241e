//! Tests how containers reach the cache and artifact services of their node.

use attempt::work::Work;
use domain::{Action, JobSpec, Outcome, StepSpec};

use crate::support::rig::{Kind, Rig, run, spec, step};

const ASK: &str = r#"wget -Y off -qO- --header "Authorization: Bearer $ACTIONS_RUNTIME_TOKEN" "${ACTIONS_CACHE_URL}_apis/artifactcache/caches?key=k""#;
const WAIT: &str = "echo > ready; while [ ! -e go ]; do sleep 0.02; done; echo > going";

/// Runs a job as another user than root, and restarts its node at [`WAIT`]. Returns the output.
async fn restarted(number: u64, steps: Vec<StepSpec>, meanwhile: impl FnOnce(&Rig)) -> String {
    let mut job = JobSpec { expressions: true, ..spec(steps) };
    job.container.options = "--user 1234".to_owned();
    let mut rig = Rig::new(Kind::Containers, number, &job);
    rig.pushed_to("https://forge.example/team/demo.git".to_owned(), &job);
    let mut running = rig.begin(false);
    rig.appears("workspace/ready").await;
    running.lives.shutdown().await;
    // Lets the aborted server close its socket.
    tokio::task::yield_now().await;
    meanwhile(&rig);
    std::fs::write(rig.file("workspace/go"), "").unwrap();
    rig.appears("workspace/going").await;
    rig.restart();
    let finished = rig.begin(true).end().await;
    let output = rig.output().await;
    assert_eq!(finished.outcome, Outcome::Succeeded, "{finished:?}\n{output}");
    rig.work.clean(rig.attempt, rig.fence).await;
    assert!(!rig.file("toolkit").exists());
    output
}

fn container_step(script: &str) -> StepSpec {
    let with = vec![("args".to_owned(), format!("sh -c \"{}\"", script.replace('"', "\\\"")))];
    step(Action::Docker { image: "troupe/busybox:local".to_owned(), with })
}

#[tokio::test]
async fn job_and_container_step_use_the_services_across_a_restart() {
    let script = format!("{ASK}; {WAIT}; {ASK}; echo $TROUPE_BUILD_CACHE_URL $ACTIONS_RUNTIME_TOKEN");
    let steps = vec![run(&script), container_step(&format!("{ASK} && ! touch /troupe/toolkit/file"))];
    let output = restarted(171, steps, |_| {}).await;
    assert_eq!(output.matches(r#""totalCount":0"#).count(), 3, "{output}");
    assert!(
        output.contains("/build/*** ") && output.contains(".***\n") && !output.contains("TRP_"),
        "{output}"
    );
}

#[tokio::test]
async fn job_that_began_without_the_services_goes_on_without_them() {
    let steps = vec![run(WAIT), container_step(r#"echo "url=$ACTIONS_CACHE_URL.""#)];
    let remove = |rig: &Rig| std::fs::remove_dir_all(rig.file("toolkit")).unwrap();
    let output = restarted(172, steps, remove).await;
    assert!(output.contains("url=."), "{output}");
}
