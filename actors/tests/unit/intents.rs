//! The timing of cancels, pauses and resumes.

use std::time::Duration;

use actors::internals::{Intent, Intents};
use domain::JobId;
use tokio::time::Instant;

#[test]
fn intent_is_measured_once_and_replaced_by_a_different_one() {
    let mut intents = Intents::default();
    let begin = Instant::now();
    let job = JobId { run: domain::RunId(1), index: 0 };
    let at = |seconds| begin + Duration::from_secs(seconds);
    intents.record(job, Intent::Pause, at(0));
    intents.record(job, Intent::Pause, at(1));
    assert_eq!(intents.complete(job, Intent::Resume, at(2)), None);
    assert_eq!(intents.complete(job, Intent::Pause, at(2)), Some(Duration::from_secs(2)));
    assert_eq!(intents.complete(job, Intent::Pause, at(3)), None);
    intents.record(job, Intent::Pause, at(4));
    intents.record(job, Intent::Cancel, at(5));
    assert_eq!(intents.complete(job, Intent::Cancel, at(7)), Some(Duration::from_secs(2)));
    intents.record(job, Intent::Cancel, at(8));
    intents.forget(job);
    assert_eq!(intents.complete(job, Intent::Cancel, at(9)), None);
}
