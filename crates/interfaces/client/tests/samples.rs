//! Sample API responses.

use serde_json::{from_value, json};

use api_model::dto::{JobView, RequirementsView, RunView};

/// Returns the run `demo#NUMBER`, which has no jobs.
pub fn run(number: u64, outcome: Option<&str>) -> RunView {
    from_value(json!({
        "id": format!("{number:026}"), "number": number, "repo": "demo", "name": "ci", "path": "ci.yml",
        "event": "push", "git_ref": "refs/heads/main", "commit": "abc", "title": "Fix it", "sender": "eve",
        "outcome": outcome, "created_at": 1_000, "finished_at": outcome.map(|_| 13_000),
        "shadow": false, "cancel_requested": false, "failing": false, "needs_approval": false, "needs_review": false,
    }))
    .unwrap()
}

/// Returns the first job of run 1, with the given key and state.
pub fn job(key: &str, state: &str) -> JobView {
    from_value(json!({
        "id": format!("{:026}.0", 1), "key": key, "form": "job", "state": state, "attempts": 0,
        "cancel_requested": false, "priority": 0, "labels": [], "queued_at": 1_000,
        "name": "", "needs": [], "may_fail": false, "requirements": RequirementsView::default(), "devices": {},
    }))
    .unwrap()
}
