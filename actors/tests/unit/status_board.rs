//! The status of supervised actors.

use std::time::Duration;

use actors::health::{ActorProblem, StatusBoard};
use actors::internals::{ChildInfo, RestartLimit};
use tokio::time::Instant;

const LIMIT: RestartLimit = RestartLimit { max_restarts: 4, window: Duration::from_secs(60) };

#[test]
fn trouble_names_down_children_first_and_ends_with_the_window() {
    let board = StatusBoard::default();
    let now = Instant::now();
    let [a, b] = ["a", "b"].map(|name| ChildInfo { name, kind: "Task", supervisor: None, backlog: None });
    for child in [&a, &b] {
        board.record_started(child, LIMIT);
    }
    let fails = |child, times| board.record_failed(child, LIMIT, vec![now; times].into(), "words".to_owned());
    fails(&a, 2);
    board.record_started(&a, LIMIT);
    assert_eq!(board.problem_at(now), None, "half of what it may");
    fails(&a, 3);
    board.record_started(&a, LIMIT);
    let storm = board.problem_at(now + LIMIT.window);
    assert!(matches!(storm, Some(ActorProblem::Storm { child: "a", restarts: 3, .. })), "{storm:?}");
    fails(&b, 1);
    let down = board.problem_at(now);
    assert!(matches!(down, Some(ActorProblem::Down { child: "b", restarts: 1, .. })), "{down:?}");
    board.record_started(&b, LIMIT);
    let later = now + LIMIT.window + Duration::from_millis(1);
    assert_eq!(board.problem_at(later), None);
    board.record_given_up("a", "first".to_owned());
    board.record_given_up("b", "of it".to_owned());
    assert_eq!(board.fatal_failure().as_deref(), Some("first"));
    assert_eq!(board.problem_at(later).map(|trouble| trouble.to_string()).as_deref(), Some("first"));
}
