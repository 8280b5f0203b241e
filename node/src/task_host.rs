//! Connects the board of background tasks to the node's clock, log and metrics.

use std::sync::Arc;
use std::time::Duration;

use common::tasks::{Task, TaskBoard, TaskEvent, TaskHost, TaskRules, Visibility};
use metrics::{describe_gauge, gauge};
use tokio::time::Instant;

const FAILING_METRIC: &str = "troupe_task_failing_seconds";
const SUCCESS_METRIC: &str = "troupe_task_success_timestamp_seconds";

#[derive(Debug)]
struct NodeHost {
    started: Instant,
}

pub(crate) fn new_board() -> TaskBoard {
    TaskBoard::new(Arc::new(NodeHost { started: Instant::now() }))
}

impl TaskHost for NodeHost {
    fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    fn log(&self, task: Task, subject: &str, event: TaskEvent<'_>) {
        let TaskRules { name: task, action, visibility, .. } = task.rules();
        let subject = Some(subject).filter(|subject| !subject.is_empty());
        let is_quiet = matches!(visibility, Visibility::WhenLasting | Visibility::Proof);
        match event {
            TaskEvent::Failure { error, tries, is_lasting: false } if is_quiet => {
                tracing::debug!(task, subject, error, tries, "failed to {action}");
            }
            TaskEvent::Failure { error, tries, .. } => {
                tracing::warn!(task, subject, error, tries, "failed to {action}");
            }
            TaskEvent::Recovery { was_lasting: false } if is_quiet => {}
            TaskEvent::Recovery { .. } => tracing::info!(task, subject, "a background task works again"),
        }
    }
}

pub(crate) fn describe_metrics() {
    describe_gauge!(
        FAILING_METRIC,
        "How long a background task of this node has been failing; 0 if it works"
    );
    describe_gauge!(
        SUCCESS_METRIC,
        "When a background task last succeeded, in seconds since 1970; 0 if it has not"
    );
}

/// Sets the gauges of all tasks, so that those of a former leader return to 0.
pub(crate) fn record_metrics(board: &TaskBoard) {
    let statuses = board.statuses();
    let now = Duration::from_millis(clock::now().0);
    for task in Task::ALL {
        let status = statuses.iter().find(|status| status.task == *task);
        let failing = status.and_then(|status| status.outage).map(|outage| outage.age);
        let success = status.and_then(|status| now.checked_sub(status.success_age?));
        gauge!(FAILING_METRIC, "task" => task.rules().name).set(failing.unwrap_or_default().as_secs_f64());
        gauge!(SUCCESS_METRIC, "task" => task.rules().name).set(success.unwrap_or_default().as_secs_f64());
    }
}
