//! Tests attempts of paused runs: nothing runs, time limits stop, and cancel and kill still work.

mod docker;

use std::time::Duration;

use containers::ListedState;
use domain::{Action, JobSpec, Outcome, StepSpec};
use tokio::time::Instant;

use crate::support::PATIENCE;
use crate::support::rig::{Kind, Rig, Running, codes, run, spec};

/// Writes lines until the file `stop` exists.
const SCRIPT: &str = "while [ ! -e stop ]; do echo x >> lines; sleep 0.01; done; echo done";

async fn stands_still(running: &mut Running, wanted: bool) {
    let told = running.told.wait_for(|told| told.paused.is_some_and(|since| since.is_some() == wanted));
    tokio::time::timeout(PATIENCE, told).await.unwrap().unwrap();
}

fn lines(rig: &Rig) -> usize {
    std::fs::read(rig.file("workspace/lines")).map_or(0, |bytes| bytes.len())
}

/// Waits until the job writes, pauses it, and checks that it then writes nothing for a while.
async fn paused(rig: &Rig, running: &mut Running) {
    rig.appears("workspace/lines").await;
    rig.cluster.paused.send_replace(true);
    stands_still(running, true).await;
    let before = lines(rig);
    let until = Instant::now() + Duration::from_millis(300);
    while Instant::now() < until {
        assert_eq!(lines(rig), before);
        tokio::task::yield_now().await;
    }
}

async fn pauses_and_goes_on(kind: Kind, number: u64) {
    // The time limits of the job and of its action are shorter than the pause. The action's second step runs
    // after it.
    let path = "act".to_owned();
    let steps = vec![run(SCRIPT), run("echo again")];
    let action =
        Action::Composite { path, inputs: Vec::new(), steps, outputs: Vec::new(), source: None.into() };
    let limited = StepSpec { timeout_minutes: "0.1".to_owned(), action, ..StepSpec::default() };
    let job = JobSpec { timeout_seconds: 6, expressions: true, ..spec(vec![limited]) };
    let mut rig = Rig::new(kind, number, &job);
    let mut running = rig.begin(false);
    paused(&rig, &mut running).await;
    let since = Instant::now();
    if matches!(kind, Kind::Containers) {
        assert_eq!(rig.containers().await[0].1, ListedState::Paused);
        // The restarted node finds the container paused, and knows since when.
        drop(running);
        rig.restart();
        running = rig.begin(true);
        stands_still(&mut running, true).await;
    }
    while since.elapsed() < Duration::from_secs(6) {
        assert!(running.lives.try_join_next().is_none(), "it ended while it was paused");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    rig.cluster.paused.send_replace(false);
    stands_still(&mut running, false).await;
    std::fs::write(rig.file("workspace/stop"), "").unwrap();
    let finished = running.end().await;
    assert_eq!(codes(&finished), [(None, Some(Outcome::Succeeded))], "{finished:?}");
    assert_eq!(rig.output().await, "done\nagain\n");
}

#[tokio::test]
async fn pause_of_processes_does_not_count_towards_time_limits() {
    pauses_and_goes_on(Kind::Processes, 60).await;
}

async fn is_ended(kind: Kind, number: u64) {
    for (more, wanted) in [(0, Outcome::Cancelled), (1, Outcome::Lost)] {
        let rig = Rig::new(kind, number + more, &spec(vec![run(SCRIPT)]));
        let mut running = rig.begin(false);
        paused(&rig, &mut running).await;
        match wanted {
            Outcome::Lost => running.kill.cancel(),
            _ => {
                rig.copy.apply(state_machine::Command::from(state_machine::CancelRun {
                    run: rig.attempt.job.run,
                    force: false,
                }));
                running.cancel.cancel();
            }
        }
        let finished = running.end().await;
        assert_eq!(finished.outcome, wanted, "{finished:?}");
    }
}

#[tokio::test]
async fn paused_processes_can_be_cancelled_and_killed() {
    is_ended(Kind::Processes, 62).await;
}

#[tokio::test]
async fn attempt_of_a_paused_run_does_not_start() {
    let rig = Rig::new(Kind::Processes, 66, &spec(vec![run("echo > began; echo done")]));
    rig.cluster.paused.send_replace(true);
    let mut running = rig.begin(false);
    stands_still(&mut running, true).await;
    assert!(rig.containers().await.is_empty() && !rig.file("workspace/began").exists());
    rig.cluster.paused.send_replace(false);
    assert_eq!(running.end().await.outcome, Outcome::Succeeded);
}
