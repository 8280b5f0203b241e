//! A step with a secret starts only once the cluster has committed the attempt's mark.

use actors::replica::Replica;
use domain::{JobSpec, MarkCause, Outcome};
use futures::StreamExt;
use state_machine::AbandonAttempts;
use storage::logs::{Content, follow};

use crate::support::PATIENCE;
use crate::support::rig::{Kind, Rig, Running, run, spec};

async fn until_logged(rig: &Rig, words: &str) {
    let has_words = |content| matches!(content, Content::Output(_, bytes) if String::from_utf8_lossy(&bytes).contains(words));
    let search = follow(rig.logs.clone(), rig.attempt, 0)
        .any(|frame| std::future::ready(has_words(frame.unwrap().content)));
    assert_eq!(tokio::time::timeout(PATIENCE, search).await, Ok(true), "the log lacks {words:?}");
}

/// Starts a job, and takes the leader away during its first step. Returns once its third step waits for the mark.
async fn wait_for_mark_without_leader(number: u64) -> (Rig, Running) {
    let steps = vec![
        run("echo > ready; until [ -e go ]; do sleep 0.02; done"),
        run("echo > tested"),
        run("test -n '${{ secrets.KEY }}' && echo > uploaded"),
    ];
    let job = JobSpec { expressions: true, ..spec(steps) };
    let mut rig = Rig::new(Kind::Processes, number, &job);
    rig.pushed_to("https://forge.example/team/demo".to_owned(), &job);
    let rig = rig.with_secrets(&[("KEY", "k3y-value")]);

    let running = rig.begin(false);
    rig.appears("workspace/ready").await;
    rig.copy.cut_off.send_replace(true);
    std::fs::write(rig.file("workspace/go"), "").unwrap();
    rig.appears("workspace/tested").await;

    until_logged(&rig, "waiting for the cluster's leader").await;
    assert!(!rig.file("workspace/uploaded").exists());
    assert!(!rig.copy.state().is_marked(rig.attempt.job));
    (rig, running)
}

#[tokio::test]
async fn step_with_a_secret_waits_for_a_leader_and_earlier_steps_do_not() {
    let (rig, mut running) = wait_for_mark_without_leader(231).await;
    rig.copy.cut_off.send_replace(false);

    let finished = running.end().await;
    assert_eq!(finished.outcome, Outcome::Succeeded, "{finished:?}");
    assert!(rig.file("workspace/uploaded").exists());
    let mark = rig.copy.state().mark_of(rig.attempt.job).map(|mark| (mark.step, mark.cause));
    assert_eq!(mark, Some((2, MarkCause::Secret)));
}

#[tokio::test]
async fn replaced_attempt_never_starts_its_step_with_a_secret() {
    let (rig, mut running) = wait_for_mark_without_leader(232).await;
    rig.copy.apply(
        AbandonAttempts { node: rig.id, attempts: vec![(rig.attempt, rig.fence)], expired: None }.into(),
    );
    rig.copy.cut_off.send_replace(false);

    let finished = running.end().await;
    assert_eq!(finished.outcome, Outcome::Lost, "{finished:?}");
    assert!(rig.file("workspace/tested").exists());
    assert!(!rig.file("workspace/uploaded").exists());
    assert!(rig.copy.state().attempts.get(&rig.attempt).unwrap().mark.is_none());
}
