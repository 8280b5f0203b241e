//! Builds the payload of a `workflow_run` event: GitHub's fields for the run that triggered it, as far as
//! they are known.

use cluster_state::ClusterState;
use domain::RunId;
use job_context::run_api::{conclusion, head_branch, workflow_id};
use serde_json::{Value, json};

/// Builds the payload that describes the run `cause`. The action, `requested` or `completed`, is taken from
/// `event_payload`. Returns an empty string if the run has been deleted.
pub(super) fn payload(state: &ClusterState, cause: RunId, event_payload: &str) -> String {
    let Some(run) = state.runs.get(&cause) else { return String::new() };
    // Describe the run as it was at the time of the event. It may have ended since.
    let requested =
        serde_json::from_str::<Value>(event_payload).is_ok_and(|event| event["action"] == "requested");
    let action = if requested { "requested" } else { "completed" };
    let conclusion = run.outcome.filter(|_| !requested).map(conclusion);
    // Use the same run id and number that the run's own jobs saw.
    let facts = job_context::contexts::run_facts(state, None, cause, run, state.first_runs.get(&cause));
    let workflow_run = json!({
        "id": facts.run_id.parse::<u64>().map_or_else(|_| json!(facts.run_id), |number| json!(number)),
        "name": &*run.name,
        "display_title": run.display_title(),
        "path": &*run.path,
        "workflow_id": workflow_id(&run.path),
        "run_number": facts.run_number,
        "run_attempt": facts.run_attempt,
        "event": run.event.kind.as_str(),
        "status": action,
        "conclusion": conclusion,
        "head_branch": head_branch(&run.event),
        "head_sha": run.event.commit,
        "actor": { "login": run.event.sender },
    });
    json!({ "action": action, "workflow_run": workflow_run, "workflow": { "name": &*run.name, "path": &*run.path } }).to_string()
}
