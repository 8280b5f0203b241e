//! The phases into which `troupe bench` divides the time of a job.

use std::time::Duration;

use api::dto::{AttemptView, JobView, StepView};
use bench::phases::{TimedJob, durations};

#[test]
fn phases_follow_each_other_from_sent_to_seen() {
    let job = JobView {
        id: String::new(),
        key: String::new(),
        name: String::new(),
        group: None,
        needs: Vec::new(),
        reused_from: None,
        form: String::new(),
        state: "finished".to_owned(),
        outcome: Some("succeeded".to_owned()),
        attempts: 1,
        node: None,
        reason: None,
        cancel_requested: false,
        environment: None,
        approved_by: None,
        retry_at: None,
        priority: 0,
        labels: Vec::new(),
        queued_at: Some(101),
        placed_at: Some(103),
        started_at: Some(107),
        finished_at: Some(200),
        ..JobView::default()
    };
    let step = |from, to| StepView {
        name: String::new(),
        exit_code: Some(0),
        signal: None,
        outcome: None,
        started_at: Some(from),
        finished_at: to,
    };
    let mut attempt = AttemptView {
        id: String::new(),
        node: String::new(),
        node_name: None,
        fence: 1,
        placed_at: None,
        started_at: None,
        finished_at: None,
        outcome: None,
        reason: String::new(),
        steps: vec![step(120, Some(121)), step(121, Some(150))],
        artifacts: Vec::new(),
        artifacts_incomplete: false,
        log_bytes: 0,
    };
    let run = "01J9ZC3V5W6X7Y8Z9A0B1C2D3E".parse().unwrap();
    let latency = Duration::from_millis(110);
    let answered = Duration::from_millis(2);
    let timed = TimedJob { latency, answered, run, job, sent_at: 100, seen_at: 210 };
    let found = durations(&timed, &attempt);
    assert_eq!(found.map(|phase| phase.map(|phase| phase.as_millis())), [1, 2, 4, 13, 30, 50, 10].map(Some));
    assert_eq!(found.iter().flatten().sum::<Duration>(), latency);
    attempt.steps[1].finished_at = None;
    let found = durations(&timed, &attempt);
    assert_eq!(found.map(|phase| phase.is_some()), [true, true, true, true, false, false, true]);
}
