//! Tests attempts from start to end, as plain processes and in real containers. The state is in memory.

mod docker;

use std::time::Duration;

use actors::replica::Replica;
use attempt::work::{Survivor, Work};
use containers::ListedState;
use domain::{JobSpec, Outcome};
use tokio::time::Instant;

use crate::support;
use crate::support::PATIENCE;
use crate::support::rig::{FENCE, Kind, Rig, codes, run, spec};

async fn steps_run(kind: Kind, number: u64) {
    let slot = matches!(kind, Kind::Containers).then_some(0);
    let steps = vec![
        run("echo one; mkdir out; echo kept > out/file"),
        run("echo two >&2; exit 4"),
        run("echo never"),
    ];
    let rig = Rig::new(kind, number, &spec(steps));
    let finished = rig.finish().await;
    assert_eq!((finished.outcome, finished.reason.as_str()), (Outcome::Failed, "step 2 exited with 4"));
    let expected = [
        (Some(0), Some(Outcome::Succeeded)),
        (Some(4), Some(Outcome::Failed)),
        (None, Some(Outcome::Skipped)),
    ];
    assert_eq!(codes(&finished), expected);
    assert_eq!(rig.output().await, "one\ntwo\n");
    assert_eq!(finished.log_bytes, 8);
    let state = rig.copy.state();
    let kept: Vec<_> =
        state.artifacts_of(rig.attempt).map(|(_, one)| (one.pack.files, one.pack.bytes)).collect();
    assert_eq!(kept, [(1, 5)]);
    let left = Survivor { attempt: rig.attempt, fence: FENCE, slot };
    assert_eq!(rig.work.survivors().await.unwrap(), [left]);
    rig.work.clean(rig.attempt, FENCE).await;
    assert!(rig.containers().await.is_empty() && rig.work.survivors().await.unwrap().is_empty());
    assert!(!rig.file("workspace").exists() && !rig.file("control").exists());
    assert_eq!(rig.output().await, "one\ntwo\n", "the log outlives its attempt");
}

#[tokio::test]
async fn steps_run_in_order_as_processes() {
    steps_run(Kind::Processes, 1).await;
}

async fn cancelled(kind: Kind, number: u64) {
    let mut last = run("echo cleaned");
    last.condition = "always()".to_owned();
    let steps = vec![run("trap '' TERM; echo > ready; while true; do sleep 0.1; done"), last];
    let rig = Rig::new(kind, number, &spec(steps));
    let mut running = rig.begin(false);
    rig.appears("workspace/ready").await;
    running.cancel.cancel();
    let finished = running.end().await;
    assert_eq!(finished.outcome, Outcome::Cancelled, "{finished:?}");
    assert_eq!(finished.steps[1].outcome, Some(Outcome::Succeeded), "{finished:?}");
    assert_eq!(rig.output().await, "cleaned\n");
    rig.work.clean(rig.attempt, FENCE).await;
}

#[tokio::test]
async fn process_that_ignores_a_cancel_is_killed_and_its_always_steps_run() {
    cancelled(Kind::Processes, 3).await;
}

#[tokio::test]
async fn cancel_lets_a_running_step_with_always_finish() {
    let always = |script| domain::StepSpec { condition: "always()".to_owned(), ..run(script) };
    let steps =
        vec![always("echo > ready; sleep 1; echo destroyed"), run("echo never"), always("echo reported")];
    let rig = Rig::new(Kind::Processes, 141, &spec(steps));
    let mut running = rig.begin(false);
    rig.appears("workspace/ready").await;
    running.cancel.cancel();

    assert_eq!(running.end().await.outcome, Outcome::Cancelled);
    assert_eq!(rig.output().await, "destroyed\nreported\n");
}

#[tokio::test]
async fn cleanup_outlasts_the_grace_period_until_a_cancel_is_forced() {
    let always = |script| domain::StepSpec { condition: "always()".to_owned(), ..run(script) };
    let steps = vec![
        run("echo > ready; sleep 600"),
        always("sleep 0.5; echo destroyed"),
        always("echo > waits; sleep 600"),
        always("echo never"),
    ];
    let rig = Rig::new(Kind::Processes, 140, &spec(steps));
    let mut running = rig.begin(false);
    rig.appears("workspace/ready").await;
    running.cancel.cancel();
    rig.appears("workspace/waits").await;

    let forced = state_machine::CancelRun { run: rig.attempt.job.run, force: true };
    rig.copy.apply(state_machine::Command::from(forced));

    let finished = running.end().await;
    assert_eq!((finished.outcome, finished.reason.as_str()), (Outcome::Cancelled, "cancelled by force"));
    let notice = "troupe: cancelled by force: the steps that clean up were skipped or killed\n";
    assert_eq!(rig.output().await, format!("destroyed\n{notice}"));
}

/// Checks that the init ends the job when the lease runs out and the node is dead.
async fn its_node_dies(kind: Kind, number: u64) {
    let script = "trap '' TERM; echo > ready; while true; do sleep 0.1; done";
    let mut rig = Rig::new(kind, number, &spec(vec![run(script)]));
    let running = rig.begin(false);
    rig.appears("workspace/ready").await;
    // The permit follows the lease while the node runs.
    let sent = Instant::now();
    let until = sent + Duration::from_secs(2);
    rig.cluster.lease.send_replace(Some(until));
    let long = Instant::now() + Duration::from_secs(600);
    let is_short = async || rig.permit().is_some_and(|left| Instant::now() + left <= long);
    support::until("the permit is short", is_short).await;
    // A permit is rounded to milliseconds. It also loses the time between the readings of two clocks, which a busy
    // machine may put anywhere in the time that it took to write it.
    let shortened = sent.elapsed() + Duration::from_millis(2);
    drop(running);
    let id = rig.containers().await[0].0.clone();
    let exit = tokio::time::timeout(PATIENCE, rig.executor.wait(&id)).await.unwrap().unwrap();
    assert_eq!(exit.code, i64::from(job_protocol::permit::EXPIRED_EXIT_CODE), "{exit:?}");
    assert!(Instant::now() + shortened >= until, "it ended before its lease");
    rig.cluster.lease.send_replace(Some(Instant::now() + Duration::from_secs(600)));
    rig.restart();
    let finished = rig.begin(true).end().await;
    assert_eq!(finished.outcome, Outcome::Lost, "{finished:?}");
    assert!(finished.reason.contains("lease"), "{finished:?}");
}

/// A suspended node may resume in the middle of a start and get a new lease before the container runs.
#[tokio::test]
async fn killed_attempt_gets_no_permit_from_a_new_lease() {
    let rig = Rig::new(Kind::Processes, 12, &spec(vec![run("echo > ready; sleep 600")]));
    let mut running = rig.begin(false);
    rig.appears("workspace/ready").await;
    running.kill.cancel();
    rig.cluster.lease.send_replace(Some(Instant::now() + Duration::from_secs(7200)));
    support::until("the permit is over", async || rig.permit().is_none_or(|left| left.is_zero())).await;
    assert_eq!(running.end().await.outcome, Outcome::Lost);
}

#[tokio::test]
async fn process_of_a_dead_node_ends_with_its_lease() {
    its_node_dies(Kind::Processes, 10).await;
}

#[tokio::test]
async fn preempted_attempt_is_cancelled_and_its_log_says_why() {
    // A step that fails while the attempt stops must not end the job.
    let cleanup = domain::StepSpec { condition: "always()".to_owned(), ..run("exit 1") };
    let steps = JobSpec { expressions: true, ..spec(vec![run("echo > ready; sleep 600"), cleanup]) };
    let mut rig = Rig::new(Kind::Processes, 45, &steps);
    rig.require(&steps, support::preemptible(), false);
    let mut running = rig.begin(false);
    rig.appears("workspace/ready").await;
    let by = support::preempt(&rig.copy, rig.attempt.job);
    running.cancel.cancel();
    assert_eq!(running.end().await.outcome, Outcome::Cancelled);
    let log = rig.output().await;
    assert!(log.contains(&format!("troupe: preempted by job {by},")), "{log}");
}
